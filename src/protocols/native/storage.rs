//! The native APIs for the tier, backups and mirrors, which the background services carry out.

use ringmain_access::audit::Description;
use ringmain_metadata::controller::Refusal;
use ringmain_node::host::ShardHost;
use ringmain_node::host::audit::PendingChange;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_shard::reason::Reason;
use ringmain_wire::native::frame::{Api, Frame, NativeHeader};
use ringmain_wire::native::storage::StorageRequest;

use super::registry::apis;
use super::{decode, encode_refusal};

apis! {
    DescribeStorage => Cluster(Describe), ReadOnly, |host, call| native_storage(host, call.from, call.frame, call.api);
    AlterStorage => Cluster(Alter), Audited, |host, call| native_storage(host, call.from, call.frame, call.api);
}

fn native_storage(host: &mut ShardHost, from: &Requester, frame: &Frame<'_>, api: Api) -> Flow {
    let Some(request) = decode::<StorageRequest>(&mut host.clients, from, frame) else { return Flow::Next };
    let header = NativeHeader::of(frame);
    let refusal = if request.alters() && api != Api::AlterStorage {
        Some((Reason::InvalidRequest, "this request changes the cluster, and must be sent as AlterStorage"))
    } else {
        host.state.services.is_none().then_some((Reason::Unsupported, ringmain_tier::NO_TIER))
    };
    if let Some((reason, message)) = refusal {
        let refusal = Refusal { reason, message: message.to_owned() };
        host.clients.respond_immediately(from.connection, encode_refusal(header, &refusal));
        return Flow::Next;
    }
    let change = PendingChange::begin(host, from, || {
        Some(Description::new(match &request {
            StorageRequest::BackUp => "backup made".to_owned(),
            StorageRequest::RestoreTopic { topic, name, .. } => {
                format!("topic {topic:?} restored as {name:?}")
            }
            StorageRequest::Claim => "tier claimed".to_owned(),
            StorageRequest::Mirror(request) => request.describe()?,
            _ => return None,
        }))
    });
    if let Some(connection) = host.clients.connections.get_mut(&from.connection)
        && let Some(services) = &mut host.state.services
    {
        services.submit(host.state.identity.shard, request, (connection.reserve_response(), header, change));
    }
    Flow::Next
}
