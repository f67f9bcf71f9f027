//! Kafka's error codes by the names its documentation gives them.

use ringmain_wire::kafka::ErrorCode;

/// The name of a code; codes that no request of ours is answered with are told by their number.
pub(super) fn name(code: i16) -> String {
    match ErrorCode::from_number(code) {
        known if known.number() == code => known.name().to_owned(),
        _ => format!("error {code}"),
    }
}

pub(super) const NONE: i16 = 0;
pub(super) const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
/// The request may be served all the same.
pub(super) const REQUEST_TIMED_OUT: i16 = 7;
/// The broker has started and does not know its part yet.
pub(super) const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;
