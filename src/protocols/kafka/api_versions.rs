//! ApiVersions: reports the APIs that this broker supports. It is the first request of nearly every client.

use ringmain_access::login::Demand;
use ringmain_node::host::components::{Clients, ShardState};
use ringmain_node::host::protocol::Flow;
use ringmain_node::host::views::RequestContext;
use ringmain_wire::kafka::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use ringmain_wire::kafka::{Api, ErrorCode, Response};

use super::registry::{APIS, ApiEntry};
use super::respond;
use super::settings::kafka_cluster_id;
use super::settings::kafka_node_id;
use super::{Closing, IncomingRequest, sasl};

/// Kafka's feature for the metadata format version. Tools derive the broker's version from it.
const METADATA_VERSION: &str = "metadata.version";
/// The oldest metadata version that Kafka 4 clients know.
const METADATA_VERSION_MIN: i16 = 7;
/// The metadata version of Kafka 4.1.
const METADATA_VERSION_MAX: i16 = 27;

/// Kafka's feature for the supported kinds of groups.
const GROUP_VERSION: &str = "group.version";
/// The group version from which coordinators compute assignments (KIP-848).
const GROUP_VERSION_SERVER_ASSIGNMENT: i16 = 1;
const VERSION_OF_FEATURES_FROM_0: i16 = 4;

/// Kafka's feature for share groups.
const SHARE_VERSION: &str = "share.version";
/// The share version with dead letters (KIP-1191).
const SHARE_VERSION_DEAD_LETTERS: i16 = 2;

/// Kafka's feature for the transaction protocol.
const TRANSACTION_VERSION: &str = "transaction.version";
/// The transaction version in which each transaction has its own epoch (KIP-890).
pub(super) const TRANSACTIONS_WITH_EPOCHS: i16 = 2;
/// Clients use the features with the highest epoch that any node reports, so this rises whenever they change.
const FEATURES_EPOCH: i64 = 2;

pub(super) fn kafka_api_versions(
    context: &mut RequestContext<'_>,
    incoming: &IncomingRequest<'_>,
) -> Result<Flow, Closing> {
    let request: ApiVersionsRequest<'_> = incoming.decode()?;
    let error_code = check_client(context.state, incoming.header.version, &request);
    if error_code != ErrorCode::None {
        return Ok(respond(
            context.clients,
            incoming,
            &ApiVersionsResponse { error_code, ..Default::default() },
        ));
    }
    let metadata = SupportedFeatureKey {
        name: METADATA_VERSION.into(),
        min_version: METADATA_VERSION_MIN,
        max_version: METADATA_VERSION_MAX,
    };
    let from_0 = [
        (GROUP_VERSION, GROUP_VERSION_SERVER_ASSIGNMENT),
        (SHARE_VERSION, SHARE_VERSION_DEAD_LETTERS),
        (TRANSACTION_VERSION, TRANSACTIONS_WITH_EPOCHS),
    ];
    let from_0 = from_0.map(|(name, max_version)| SupportedFeatureKey {
        name: name.into(),
        min_version: 0,
        max_version,
    });
    // Older clients fail on a feature whose minimum version is 0.
    let from_0 = from_0.into_iter().filter(|_| incoming.header.version >= VERSION_OF_FEATURES_FROM_0);
    let finalized = |name: &'static str, level| FinalizedFeatureKey {
        name: name.into(),
        max_version_level: level,
        min_version_level: level,
    };
    // A fenced node may be about to learn that its cluster has authentication.
    let has_logins =
        context.access.login_manager.logins.demand != Demand::Off || context.authorizer().is_fenced();
    let rows = APIS.iter().filter(|row| has_logins || !sasl::is_sasl_api(row.api));
    let features = [
        finalized(GROUP_VERSION, GROUP_VERSION_SERVER_ASSIGNMENT),
        finalized(METADATA_VERSION, METADATA_VERSION_MAX),
        finalized(SHARE_VERSION, SHARE_VERSION_DEAD_LETTERS),
        finalized(TRANSACTION_VERSION, TRANSACTIONS_WITH_EPOCHS),
    ];
    let response = ApiVersionsResponse {
        api_keys: rows.map(|row| ApiVersion::reported(row.api, &row.versions)).collect(),
        supported_features: [metadata].into_iter().chain(from_0).collect(),
        finalized_features_epoch: FEATURES_EPOCH,
        finalized_features: features.into_iter().collect(),
        ..Default::default()
    };
    Ok(respond(context.clients, incoming, &response))
}

/// Handles an unsupported request version. Only ApiVersions gets a response, in the oldest format, which every client can read.
pub(super) fn refuse_version(
    clients: &mut Clients,
    incoming: &IncomingRequest<'_>,
    row: &ApiEntry,
) -> Result<Flow, Closing> {
    if row.api != Api::ApiVersions {
        return Err(Closing::Unsupported);
    }
    let response = ApiVersionsResponse::unsupported(&row.versions);
    let bytes = response.encode(incoming.header.correlation_id, 0).into_bytes();
    clients.respond_immediately(incoming.from.connection, bytes);
    Ok(Flow::Next)
}

fn check_client(state: &ShardState, version: i16, request: &ApiVersionsRequest<'_>) -> ErrorCode {
    let names = [request.client_software_name, request.client_software_version];
    if version >= 3 && !names.into_iter().all(is_software_name) {
        return ErrorCode::InvalidRequest;
    }
    // A client that expected another cluster or node at this address must bootstrap again (KIP-1242).
    let is_other_cluster = request.cluster_id.is_some_and(|id| id != kafka_cluster_id(state));
    let is_other_node = request.node_id >= 0 && request.node_id != kafka_node_id(state);
    if is_other_cluster || is_other_node { ErrorCode::RebootstrapRequired } else { ErrorCode::None }
}

/// Kafka's rule (KIP-511): letters and digits, with dots and dashes between them.
fn is_software_name(name: &str) -> bool {
    let inner = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-');
    let outer = |byte: Option<&u8>| byte.is_some_and(u8::is_ascii_alphanumeric);
    outer(name.as_bytes().first()) && outer(name.as_bytes().last()) && name.bytes().all(inner)
}

#[cfg(test)]
mod tests {
    use ringmain_wire::kafka::Request;

    use super::*;
    use crate::kafka::testing::Client;

    const CLIENT: ApiVersionsRequest<'_> = ApiVersionsRequest {
        client_software_name: "a-client",
        client_software_version: "1.0",
        cluster_id: None,
        node_id: -1,
    };

    #[test]
    fn every_version_returns_the_supported_apis() {
        for version in 0..=5 {
            let reply = Client::new(1).query_shard(0, version, &CLIENT);
            let response: ApiVersionsResponse<'_> = reply.read();
            assert_eq!(
                (response.error_code, response.api_keys.len()),
                (ErrorCode::None, APIS.len() - 2),
                "nobody logs in"
            );
            // Older librdkafka clients compress only if the broker advertises Produce v0.
            assert!(response.api_keys.iter().any(|api| api.api_key == 0 && api.min_version == 0));
        }
    }

    #[test]
    fn unknown_future_version_gets_the_supported_versions_in_the_oldest_format() {
        let mut client = Client::new(1);
        let connection = client.connection(0);
        let mut frame = CLIENT.encode(7, "test", 5).into_bytes().to_vec();
        frame[7] = 99;
        client.node.send(connection, &frame);
        let reply = client.response(connection, 0).expect("an answer");
        let response: ApiVersionsResponse<'_> = reply.read();
        assert_eq!(response.error_code, ErrorCode::UnsupportedVersion);
        let versions = [ApiVersion { api_key: 18, min_version: 0, max_version: 5 }];
        assert_eq!(response.api_keys, versions);
        frame[5] = 3;
        client.node.send(connection, &frame);
        assert!(client.node.is_closed(connection), "nobody else is told");
    }

    #[test]
    fn client_expecting_another_cluster_or_node_must_rebootstrap() {
        let mut client = Client::new(1);
        let cluster_id = kafka_cluster_id(&client.node.shard(0).state);
        let mut code = |cluster_id, node_id, client_software_name| {
            let request = ApiVersionsRequest { cluster_id, node_id, client_software_name, ..CLIENT };
            client.query_shard(0, 5, &request).read::<ApiVersionsResponse<'_>>().error_code
        };
        assert_eq!(code(Some(&cluster_id), 1, "a"), ErrorCode::None);
        assert_eq!(code(Some("another"), 1, "a"), ErrorCode::RebootstrapRequired);
        assert_eq!(code(Some(&cluster_id), 2, "a"), ErrorCode::RebootstrapRequired);
        assert_eq!(code(None, -1, "-a"), ErrorCode::InvalidRequest);
    }
}
