//! Predicts the broker's reaction to a connection's bytes: which responses it sends, and whether it closes. This independent model is based
//! on the protocol documentation and `ringmain_wire`, and uses none of the broker's code.

use ringmain_wire::native::frame::{self, Api, FRAME_BYTES_MAX_DEFAULT, Frame, PROTOCOL_VERSION};
use ringmain_wire::native::messages::*;

use super::templates::{PREY, PREY_PARTITIONS};

/// Maximum size of a request body.
const REQUEST_BODY_BYTES_MAX: usize = 1024 * 1024;
/// Maximum frame size before the hello.
const GREETING_BYTES_MAX: u32 = 16 * 1024;
/// Number of bytes that the broker needs to distinguish native clients from others.
const PROTOCOL_DETECTION_BYTES: usize = 8;
/// Maximum number of batches in a produce request.
const BATCHES_MAX: usize = 256;

/// The broker's expected reaction.
#[derive(Debug, Default)]
pub(super) struct Expectation {
    /// API and correlation id of every expected response, in order.
    pub(super) responses: Vec<(u16, u32)>,
    /// Whether the broker closes the connection after those responses.
    pub(super) closes: bool,
    /// Whether the broker may close despite valid frames, because it may reject a request that expects no response.
    pub(super) may_close: bool,
    /// Whether a fetch may wait. Requests queued behind it are dropped when the client shuts down its sending side.
    pub(super) may_wait: bool,
    /// Whether the last frame is incomplete.
    pub(super) is_incomplete: bool,
    pub(super) spoil: Spoil,
}

/// What executing the requests would disrupt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Spoil {
    /// Nothing.
    #[default]
    Nothing,
    /// The test's own setup: its topics, or a memory bound that thousands of topics would shift.
    Siege,
}

impl Expectation {
    /// Returns whether the broker would process another frame.
    pub(super) const fn is_open(&self) -> bool {
        !self.closes && !self.may_close && !self.is_incomplete
    }
}

/// Returns the expected reaction to `bytes` on a new connection.
pub(super) fn expect(bytes: &[u8]) -> Expectation {
    let mut expected = Expectation::default();
    // Clients of other protocols get no native response.
    if bytes.len() >= PROTOCOL_DETECTION_BYTES && !bytes.starts_with(b"RM") {
        expected.closes = true;
        return expected;
    }
    let (mut rest, mut is_greeted) = (bytes, false);
    while !expected.closes && !rest.is_empty() {
        let frame_bytes_max = if is_greeted { FRAME_BYTES_MAX_DEFAULT } else { GREETING_BYTES_MAX };
        match frame::split(rest, frame_bytes_max) {
            Ok(Some((frame, length))) => {
                expect_frame(&frame, &mut is_greeted, &mut expected);
                rest = &rest[length..];
            }
            Ok(None) => {
                expected.is_incomplete = true;
                break;
            }
            Err(_) => {
                expected.responses.push((0, 0));
                expected.closes = true;
            }
        }
    }
    expected
}

fn expect_frame(frame: &Frame<'_>, is_greeted: &mut bool, expected: &mut Expectation) {
    let header = frame.header;
    let api = Api::from_number(header.api);
    let takes_batches = matches!(api, Some(Api::Produce | Api::ProduceToLeader));
    let is_sound = (takes_batches || frame.payload.is_empty()) && frame.body.len() <= REQUEST_BODY_BYTES_MAX;
    let mut has_response = true;
    if header.is_response || *is_greeted == (api == Some(Api::Hello)) {
        expected.closes = true;
    } else if is_sound {
        match api {
            Some(Api::Hello) => expect_hello(frame, is_greeted, expected),
            Some(Api::Produce | Api::ProduceToLeader) => {
                has_response = has_produce_response(frame);
                expected.may_close |= !has_response;
            }
            Some(Api::Fetch) => expected.may_wait |= frame::decode::<FetchRequest>(frame.body).is_ok(),
            _ => expected.spoil = expected.spoil.max_of(spoils(api, frame.body)),
        }
    }
    if has_response {
        expected.responses.push((header.api, header.correlation));
    }
}

fn expect_hello(frame: &Frame<'_>, is_greeted: &mut bool, expected: &mut Expectation) {
    if let Ok(HelloRequest { version_min, version_max, .. }) = frame::decode(frame.body) {
        *is_greeted = (version_min..=version_max).contains(&PROTOCOL_VERSION);
        expected.closes = !*is_greeted;
    }
}

/// Returns whether a produce request gets a response, which it does unless it is valid and asks for none.
fn has_produce_response(frame: &Frame<'_>) -> bool {
    let Ok(ProduceRequest { acks, parts, .. }) = frame::decode(frame.body) else { return true };
    let lengths: u64 = parts.iter().map(|part| u64::from(part.length)).sum();
    acks != 0 || !(1..=BATCHES_MAX).contains(&parts.len()) || lengths != frame.payload.len() as u64
}

fn spoils(api: Option<Api>, body: &[u8]) -> Spoil {
    let is_spoiling = match api {
        Some(Api::CreateTopic | Api::CreateTopicWithReplicas) => {
            frame::decode(body).is_ok_and(|CreateTopicRequest { partitions, validate_only, .. }| {
                !validate_only && partitions > 4
            })
        }
        Some(Api::AddPartitions) => frame::decode(body)
            .is_ok_and(|AddPartitionsRequest { partitions, .. }| partitions > 2 * PREY_PARTITIONS),
        Some(Api::DeleteTopic) => {
            frame::decode(body).is_ok_and(|DeleteTopicRequest { name }| is_needed(&name))
        }
        Some(Api::AlterTopic) => {
            frame::decode(body).is_ok_and(|AlterTopicRequest { name, .. }| is_needed(&name) && name != PREY)
        }
        _ => false,
    };
    if is_spoiling { Spoil::Siege } else { Spoil::Nothing }
}

fn is_needed(topic: &str) -> bool {
    topic == PREY || topic == "healthy"
}

impl Spoil {
    fn max_of(self, other: Self) -> Self {
        if self == Self::Nothing { other } else { self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello() -> Vec<u8> {
        let hello = HelloRequest { version_min: 1, version_max: 1, ..HelloRequest::default() };
        frame::encode(Api::Hello.number(), false, 0, 1, &hello, 0).to_vec()
    }

    fn list(correlation: u32) -> Vec<u8> {
        let list = ListTopicsRequest { internal: false };
        frame::encode(Api::ListTopics.number(), false, 0, correlation, &list, 0).to_vec()
    }

    #[test]
    fn requests_are_answered_in_order_until_one_is_none() {
        let sound = [hello(), list(2), list(3)].concat();
        let expected = expect(&sound);
        let list_topics = Api::ListTopics.number();
        assert_eq!(expected.responses, [(0, 1), (list_topics, 2), (list_topics, 3)]);
        assert!(expected.is_open());

        let mut damaged = sound.clone();
        *damaged.last_mut().unwrap() ^= 1;
        let expected = expect(&damaged);
        assert_eq!(expected.responses, [(0, 1), (list_topics, 2), (0, 0)]);
        assert!(expected.closes);

        assert!(expect(&sound[..sound.len() - 1]).is_incomplete);
        assert!(expect(&list(2)).closes, "a connection begins with hello");
        assert!(expect(&[hello(), hello()].concat()).closes, "hello comes once");
        let unknown_client = expect(b"GET / HTTP/1.1\r\n\r\n");
        assert!(unknown_client.closes && unknown_client.responses.is_empty(), "{unknown_client:?}");
    }

    #[test]
    fn what_would_spoil_the_siege_is_known() {
        let delete = |name: &str| {
            let request = DeleteTopicRequest { name: name.to_owned() };
            [hello(), frame::encode(Api::DeleteTopic.number(), false, 0, 1, &request, 0).to_vec()].concat()
        };
        assert_eq!(expect(&delete(PREY)).spoil, Spoil::Siege);
        assert_eq!(expect(&delete("nobody")).spoil, Spoil::Nothing);
    }
}
