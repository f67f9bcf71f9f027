//! Encodes the results of request handlers as native frames.

use bytes::Bytes;
use ringmain_coordinators::groups;
use ringmain_node::host::ShardHost;
use ringmain_node::host::connection::{ResponseKey, Segment};
use ringmain_node::host::logins::credentials_digest;
use ringmain_node::host::reply::{Response, ResponseContext, ResponseEncoder, send_fetch_response};
use ringmain_wire::native::frame::NativeHeader;
use ringmain_wire::peer::TransactionReply;

use super::permissions::without_hidden_offsets;
use super::stats::native_reports;
use super::topics::native_decision;

#[derive(Debug)]
struct Encoder;

/// Returns the context for the response to a request with this header.
pub(super) fn response_context(header: NativeHeader) -> ResponseContext {
    ResponseContext { native: Some(header), encoder: Box::new(Encoder) }
}

impl ResponseEncoder for Encoder {
    fn respond(
        self: Box<Self>,
        host: &mut ShardHost,
        key: ResponseKey,
        native: Option<NativeHeader>,
        response: Response<'_>,
    ) {
        let header = native.expect("this encoder is created with a header");
        match response {
            Response::Produced(parts, times) => {
                let bytes =
                    super::produce::encode_response(header, host.requests.spares.buffers.take(), parts);
                host.clients.respond_timed(key, bytes, times);
            }
            Response::Fetched(mut parts) => {
                let spares = &mut host.requests.spares;
                let session = || host.clients.fetch_session(key.connection);
                let head = super::fetch::encode_head(header, spares.buffers.take(), &parts, session);
                let mut segments =
                    parts.first_mut().map(|(_, batches)| core::mem::take(batches)).unwrap_or_default();
                parts.iter_mut().skip(1).for_each(|(_, batches)| segments.append(batches));
                spares.fetched.put(parts);
                send_fetch_response(host, key, head, segments);
            }
            Response::QueueFetch(response, batches) => {
                send_fetch_response(
                    host,
                    key,
                    Vec::new(),
                    super::queues::encode_fetched(header, &response, batches),
                );
            }
            Response::GroupList(listed, error) => {
                host.respond(
                    key,
                    vec![Segment::made(groups::native::encode_listing(header, listed, error.as_ref()))],
                );
            }
            response => {
                if matches!(&response, Response::Transactions(replies) if !matches!(replies[..], [TransactionReply::Appended(_)]))
                {
                    super::traffic::count_refusal(&mut host.clients, header.api);
                }
                if let Some(bytes) = encode(host, key, header, response) {
                    host.clients.respond_owned(key, bytes);
                }
            }
        }
    }
}

/// Encodes a response of one buffer. Returns `None` if the client has disconnected.
fn encode(host: &ShardHost, key: ResponseKey, header: NativeHeader, response: Response<'_>) -> Option<Bytes> {
    let (authorizer, from) = (host.authorizer(), host.clients.requester(key.connection)?);
    Some(match response {
        Response::Offsets(parts) => super::list_offsets::encode_response(header, parts),
        Response::Lookup(result) => super::keys::encode_response(header, result),
        Response::KeyStatus(status) => header.encode(&status),
        Response::ProducerId(producer) => super::producer::encode_response(header, producer),
        Response::Decisions(decisions) => native_decision(authorizer, from, header, decisions),
        Response::Transactions(replies) => super::transactions::encode_response(header, replies),
        Response::Group(response) => {
            without_hidden_offsets(authorizer, from, groups::native::encode_response(header, response))
        }
        Response::GroupFrame(frame) => without_hidden_offsets(authorizer, from, frame),
        Response::Password(_, user) => super::impersonation::encode_response(
            header,
            user.map(|user| credentials_digest(authorizer, &user).unwrap_or_default()),
        ),
        Response::Reports(request, reports) => native_reports(authorizer, from, header, request, *reports),
        Response::Produced(..)
        | Response::Fetched(_)
        | Response::GroupList(..)
        | Response::QueueFetch(..)
        | Response::QueueGroups(_)
        | Response::Tasks(_)
        | Response::MultiGroupDone => {
            unreachable!("{header:?} does not have such a response")
        }
    })
}
