//! Kafka's error codes and their documented names.

use ringmain_wire::kafka::ErrorCode;

/// Returns the name of `code`, or its number for codes that the benchmark's requests never receive.
pub(super) fn name(code: i16) -> String {
    match ErrorCode::from_number(code) {
        known if known.number() == code => known.name().to_owned(),
        _ => format!("error {code}"),
    }
}

pub(super) const NONE: i16 = 0;
pub(super) const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
/// The request may still succeed.
pub(super) const REQUEST_TIMED_OUT: i16 = 7;
/// The broker has just started and is still loading its state.
pub(super) const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;
