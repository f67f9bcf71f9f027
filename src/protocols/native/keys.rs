//! The native APIs for key indexes.

use bytes::Bytes;
use ringmain_access::permissions::Operation;
use ringmain_metadata::catalog::Topic;
use ringmain_metadata::config::keyed::{Conditions, KeySettings};
use ringmain_metadata::controller::Refusal;
use ringmain_node::data::permissions::refuse_records;
use ringmain_node::host::ShardHost;
use ringmain_node::host::error_codes::code_of;
use ringmain_node::host::protocol::Flow;
use ringmain_shard::reason::Reason;
use ringmain_wire::ids::PartitionId;
use ringmain_wire::native::frame::{Api, BODY_BYTES_MAX};
use ringmain_wire::native::keys::{KeyFeatures, LookupRequest, LookupResponse};
use ringmain_wire::partitioner::partition_for_key;

use super::registry::{Call, apis};
use super::response::response_context;
use super::{NativeHeader, decode, encode_refusal, refuse, reply};

apis! {
    LookupKey => Named, ReadOnly, |host, call| {
        let Some(LookupRequest { partition, key }) = decode(&mut host.clients, call.from, call.frame) else { return Flow::Next };
        let Some(_) = host.admit_fetch(call.now.mono, call.from.connection) else { return Flow::Wait };
        handle(host, &call, partition, Some(key.into()))
    };
    KeyFeatures => Named, ReadOnly, |host, call| describe(host, &call);
    KeyStatus => Named, ReadOnly, |host, call| describe(host, &call);
}

/// An upper bound on the size of a response besides its batch.
const RESPONSE_OVERHEAD_BYTES: usize = 16;

fn describe(host: &mut ShardHost, call: &Call<'_>) -> Flow {
    decode(&mut host.clients, call.from, call.frame)
        .map_or(Flow::Next, |partition| handle(host, call, partition, None))
}

fn handle(host: &mut ShardHost, call: &Call<'_>, partition: PartitionId, key: Option<Bytes>) -> Flow {
    let &Call { from, frame, api, .. } = call;
    match check(host, call, partition, key.as_deref()).map(|topic| topic.settings_in_force().keys) {
        Ok(KeySettings { conditions, has_index, has_schedules }) if api == Api::KeyFeatures => {
            let features =
                KeyFeatures { has_conditions: conditions != Conditions::Off, has_index, has_schedules };
            reply(&mut host.clients, from, frame, &features)
        }
        Ok(_) => ringmain_node::keys::request(
            &mut host.data,
            &mut host.clients,
            from,
            response_context(NativeHeader::of(frame)),
            partition,
            key,
        ),
        Err((reason, message)) => {
            refuse(
                &mut host.clients,
                from,
                api.number(),
                frame.header.correlation,
                code_of(reason),
                &message,
            );
            Flow::Next
        }
    }
}

fn check<'a>(
    host: &'a ShardHost,
    call: &Call<'_>,
    partition: PartitionId,
    key: Option<&[u8]>,
) -> Result<&'a Topic, (Reason, String)> {
    let operation = if key.is_some() { Operation::Read } else { Operation::Describe };
    if let Some(error) = refuse_records(host.authorizer(), call.from, &call.api, operation, partition) {
        return Err((error.reason, error.message.unwrap_or_default()));
    }
    let topic = host.state.catalog.visible_topic_of(partition);
    let topic = topic.ok_or_else(|| (host.state.unknown_topic_error(), String::new()))?;
    if call.api != Api::KeyFeatures && !topic.settings_in_force().keys.has_index {
        let message = format!(
            "topic {0:?} has no key index; run `ringmain topic alter {0} --set key.index=true`",
            topic.name
        );
        return Err((Reason::InvalidConfig, message));
    }
    // The client does not know of partitions that were added before the index.
    if key.is_some_and(|key| partition_for_key(key, topic.partitions) != partition.index) {
        return Err((Reason::UnknownTopicOrPartition, "the key belongs to another partition".to_owned()));
    }
    Ok(topic)
}

pub(super) fn encode_response(header: NativeHeader, result: Result<Vec<u8>, Refusal>) -> Bytes {
    match result {
        Ok(batch) if batch.len() + RESPONSE_OVERHEAD_BYTES > BODY_BYTES_MAX as usize => {
            let message = "the key's record is too large for a lookup; consume it".to_owned();
            encode_refusal(header, &Refusal { reason: Reason::MessageTooLarge, message })
        }
        Ok(batch) => header.encode(&LookupResponse { batch }),
        Err(refusal) => encode_refusal(header, &refusal),
    }
}
