//! The native APIs that alter and list quotas.

use ringmain_access::quotas::{AlterQuota, Entity, entry};
use ringmain_coordinators::groups::Allowance;
use ringmain_metadata::controller::Command;
use ringmain_node::host::ShardHost;
use ringmain_node::host::connection::Segment;
use ringmain_node::host::incremental_responses::IncrementalResponse;
use ringmain_node::host::mail::Mail;
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::requester::Requester;
use ringmain_shard::effect::Effects;
use ringmain_wire::native::errors::ErrorCode;
use ringmain_wire::native::frame::Frame;
use ringmain_wire::native::quotas::{QuotaEntry, QuotasResponse};

use super::NativeHeader;
use super::decode;
use super::refuse;
use super::registry::apis;
use super::response::response_context;

apis! {
    AlterQuota => Cluster(AlterConfigs), Audited, |host, call| native_alter_quota(host, call.from, call.frame, call.effects);
    ListQuotas => Cluster(DescribeConfigs), ReadOnly, |host, call| native_list_quotas(host, call.from, call.frame);
}

/// A list response that is being built.
#[derive(Debug)]
struct QuotasBuilder {
    context: NativeHeader,
    last: Option<Entity>,
    quotas: Vec<QuotaEntry>,
}

fn native_alter_quota(
    host: &mut ShardHost,
    from: &Requester,
    frame: &Frame<'_>,
    effects: &mut Effects<Mail>,
) -> Flow {
    let Some(request) = decode::<QuotaEntry>(&mut host.clients, from, frame) else { return Flow::Next };
    match AlterQuota::parse(&request) {
        Ok(alter) => {
            let commands = [Command::AlterQuota(alter)].into();
            host.submit_to_controller(from, response_context(NativeHeader::of(frame)), commands, effects)
        }
        Err(problem) => {
            let header = frame.header;
            refuse(
                &mut host.clients,
                from,
                header.api,
                header.correlation,
                ErrorCode::InvalidRequest,
                &problem,
            );
            Flow::Next
        }
    }
}

fn native_list_quotas(host: &mut ShardHost, from: &Requester, frame: &Frame<'_>) -> Flow {
    host.respond_incrementally(
        from,
        QuotasBuilder { context: NativeHeader::of(frame), last: None, quotas: Vec::new() },
    )
}

impl IncrementalResponse for QuotasBuilder {
    fn go_on(&mut self, host: &ShardHost, left: &mut Allowance) -> Option<Vec<Segment>> {
        while left.is_left() {
            left.spend(1);
            let Some((entity, _)) = host.state.catalog.quotas().after(self.last.as_ref()).next() else {
                let quotas = core::mem::take(&mut self.quotas);
                return Some(vec![Segment::made(self.context.encode(&QuotasResponse { quotas }))]);
            };
            let values = host.state.catalog.quotas().values(entity);
            self.quotas.push(entry(entity, values.map(|(key, rate)| (key, Some(rate)))));
            self.last = Some(entity.clone());
        }
        None
    }

    fn bytes(&self) -> usize {
        self.quotas.len() * size_of::<QuotaEntry>()
    }
}

#[cfg(test)]
mod tests {
    use core::time::Duration;

    use ringmain_access::quotas::testing::change;
    use ringmain_node::host::testing::{TestNode, request};
    use ringmain_shard::event::{ConnectionId, Listener};
    use ringmain_wire::batch::{BatchBuilder, Codec};
    use ringmain_wire::ids::{LeaderEpoch, TimestampMs};
    use ringmain_wire::native::frame::{self, Api, PROTOCOL_VERSION};
    use ringmain_wire::native::messages::{
        CreateTopicRequest, FetchPart, FetchRequest, HelloRequest, ProducePart, ProduceRequest,
    };

    use super::*;

    /// Returns the error code of the response, if one has arrived.
    fn response(node: &mut TestNode, connection: ConnectionId) -> Option<ErrorCode> {
        let sent = node.take_sent(connection);
        ErrorCode::from_number(frame::split(&sent, u32::MAX).unwrap()?.0.header.error)
    }

    /// Returns a node with one topic, and the client that created it, which has the given quota.
    fn limited(key: &str, rate: f64) -> (TestNode, ConnectionId) {
        let mut node = crate::testing::node(2, |host| host);
        let connection = node.connect(1, Listener::Native);
        let hello = HelloRequest {
            version_min: PROTOCOL_VERSION,
            version_max: PROTOCOL_VERSION,
            client_name: "app/1.2".to_owned(),
            client_version: "1.2".to_owned(),
        };
        let quota = change("client-id=app", key, Some(rate)).unwrap().request();
        for bytes in [
            request(Api::Hello, &hello, &[]),
            request(Api::AlterQuota, &quota, &[]),
            request(Api::CreateTopic, &CreateTopicRequest::new("orders", 12), &[]),
        ] {
            node.send(connection, &bytes);
            assert_eq!(response(&mut node, connection), Some(ErrorCode::None));
        }
        (node, connection)
    }

    #[test]
    fn client_over_its_byte_quota_waits_for_the_next_response() {
        for key in ["producer_byte_rate", "consumer_byte_rate"] {
            let (mut node, connection) = limited(key, 1_000.0);
            let topic = node.shard(0).catalog().by_name("orders").unwrap().id;
            let mut builder = BatchBuilder::new(Codec::None);
            builder.append(TimestampMs(5), None, Some(&[7; 5_000]), &[]);
            let batch = builder.finish().unwrap();
            let part =
                ProducePart { topic, length: u32::try_from(batch.len()).unwrap(), ..ProducePart::default() };
            let produce = ProduceRequest { acks: -1, parts: vec![part], ..ProduceRequest::default() };
            let part = FetchPart {
                topic,
                bytes_max: 1 << 20,
                leader_epoch: LeaderEpoch(-1),
                ..FetchPart::default()
            };
            let fetch = FetchRequest { bytes_max: 1 << 20, parts: vec![part], ..FetchRequest::default() };
            let mut requested = vec![request(Api::Produce, &produce, &batch)];
            requested.extend((key == "consumer_byte_rate").then(|| request(Api::Fetch, &fetch, &[])));
            for bytes in &requested {
                node.send(connection, bytes);
                assert_eq!(response(&mut node, connection), Some(ErrorCode::None), "{key}");
            }
            node.send(connection, requested.last().unwrap());
            let responses = [4, 1].map(|seconds| {
                node.pass(Duration::from_secs(seconds));
                response(&mut node, connection)
            });
            assert_eq!(responses, [None, Some(ErrorCode::None)], "{key}");
        }
    }

    #[test]
    fn client_over_its_partition_quota_must_retry_later() {
        let (mut node, connection) = limited("controller_mutation_rate", 1.0);
        for expected in [ErrorCode::OverBudget, ErrorCode::None] {
            node.send(connection, &request(Api::CreateTopic, &CreateTopicRequest::new("more", 1), &[]));
            assert_eq!(response(&mut node, connection), Some(expected));
            node.pass(Duration::from_secs(1));
        }
    }
}
