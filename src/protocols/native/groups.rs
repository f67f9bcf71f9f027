//! The native consumer group APIs. Their encoding is in [`ringmain_coordinators::groups::native`].

use bytes::Bytes;
use ringmain_coordinators::groups::native::decode_request;
use ringmain_node::groups::OriginalRequest;
use ringmain_node::host::ShardHost;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_shard::effect::Effects;
use ringmain_shard::time::Now;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::{Api, Frame};

use super::NativeHeader;
use super::permissions::authorize_group_request;
use super::registry::apis;
use super::response::response_context;
use super::{refuse, refuse_body};

apis! {
    JoinGroup => Named, Traffic, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    SyncGroup => Named, Traffic, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    GroupHeartbeat => Named, Traffic, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    LeaveGroup => Named, Audited, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    CommitOffsets => Named, Audited, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    CommittedOffsets => Named, ReadOnly, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    DeleteOffsets => Named, Audited, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    ListGroups => Named, ReadOnly, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    DescribeGroup => Named, ReadOnly, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    DeleteGroup => Named, Audited, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    ListOvertakenGroups => Named, ReadOnly, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    GroupLosses => Named, ReadOnly, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
    AcknowledgeLosses => Named, Audited, |host, call| native_groups(host, call.now, call.from, call.frame, call.api, call.effects);
}

/// Handles any native group request.
fn native_groups(
    host: &mut ShardHost,
    now: Now,
    from: &Requester,
    frame: &Frame<'_>,
    api: Api,
    effects: &mut Effects<Mail>,
) -> Flow {
    let request = match decode_request(api, frame.body) {
        Ok(request) => request.expect("only what is about groups comes here"),
        Err(error) => {
            refuse_body(&mut host.clients, from, frame, error);
            return Flow::Next;
        }
    };
    if !authorize_group_request(&mut host.context(), from, frame, &request) {
        return Flow::Next;
    }
    let header = NativeHeader::of(frame);
    // Until then no log starts are stored, and the coordinator may run the previous release.
    if matches!(api, Api::ListOvertakenGroups | Api::GroupLosses | Api::AcknowledgeLosses)
        && !host.state.catalog.is_upgrade_final()
    {
        let message = ringmain_metadata::upgrade::not_final().message;
        refuse(
            &mut host.clients,
            from,
            header.api,
            header.correlation,
            ErrorCode::UnsupportedVersion,
            &message,
        );
        return Flow::Next;
    }
    // If another node may coordinate the group, keep the original request for forwarding.
    let original = host
        .state
        .cluster
        .is_some()
        .then(|| OriginalRequest { header, body: Bytes::copy_from_slice(frame.body) });
    host.send_group_request(now, from, response_context(header), request, original, effects)
}
