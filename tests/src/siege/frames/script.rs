//! Generates the bytes that one connection sends. They are seeded and mostly corrupt, and end once no further frame could be parsed.

use ringmain_wire::ids::PartitionIndex;
use ringmain_wire::native::frame::{self, HEADER_BYTES};

use super::expect::{Expectation, Spoil, expect};
use super::templates::{PREY_PARTITIONS, Template, Templates};
use crate::fuzz::dice::Dice;
use crate::fuzz::mutate::mutate;
use crate::fuzz::targets::{batch, frame as frame_target};
use crate::siege::client::produce_request;

/// Maximum number of frames per connection.
const FRAMES_MAX: usize = 16;
/// Maximum number of bytes sent after a header that announces an excessive length.
const EXCESS_BYTES_MAX: usize = 64 * 1024;
/// Positions of the body and payload lengths in a header (`ringmain_wire::native::frame`).
const LENGTHS_AT: [usize; 2] = [12, 16];
/// Lengths around every limit, and far beyond.
const LENGTHS: &[u32] = &[
    0,
    1,
    16 * 1024,
    1024 * 1024,
    1024 * 1024 + 1,
    8 << 20,
    frame::BODY_BYTES_MAX,
    frame::BODY_BYTES_MAX + 1,
    frame::FRAME_BYTES_MAX_DEFAULT,
    frame::FRAME_BYTES_MAX_DEFAULT + 1,
    i32::MAX as u32,
    u32::MAX - 24,
    u32::MAX,
];

/// The bytes that a connection sends, and the expected reaction.
#[derive(Debug)]
pub(super) struct Script {
    pub(super) bytes: Vec<u8>,
    pub(super) frames: u64,
    pub(super) expected: Expectation,
}

/// Generates the script of connection `number` for `seed`.
pub(super) fn script(templates: &Templates, seed: u64, number: u64) -> Script {
    let mut dice = Dice::new(seed, number);
    let frames_max = dice.length(FRAMES_MAX) as u64;
    let mut bytes = Vec::new();
    if !dice.once_in(8) {
        bytes.extend(sealed(&templates.hello, 0));
    }
    let mut frames = 0;
    loop {
        let correlation = dice.number() as u32;
        let mut piece = piece(templates, &mut dice, correlation);
        let before = bytes.len();
        bytes.extend_from_slice(&piece);
        let mut expected = expect(&bytes);
        if expected.spoil == Spoil::Siege {
            // Omit frames that would be executed and would disrupt the test's own setup.
            bytes.truncate(before);
            piece = sealed(&templates.requests[0], correlation);
            bytes.extend_from_slice(&piece);
            expected = expect(&bytes);
        }
        frames += 1;
        if frames == frames_max || !expected.is_open() {
            return Script { bytes, frames, expected };
        }
    }
}

/// Generates one frame, possibly corrupt or truncated.
fn piece(templates: &Templates, dice: &mut Dice, correlation: u32) -> Vec<u8> {
    let template = dice.pick(&templates.requests);
    let intact = sealed(template, correlation);
    match dice.below(16) {
        0 | 1 => intact,
        2 => flipped(intact, dice, usize::MAX),
        3 => {
            let mut bytes = flipped(intact, dice, HEADER_BYTES - 4);
            frame_target::seal(&mut bytes);
            bytes
        }
        4 => {
            let end = dice.below(intact.len());
            intact[..end].to_vec()
        }
        5 => {
            let length = dice.length(4_096);
            (0..length).map(|_| dice.number() as u8).collect()
        }
        6 | 7 => oversized(intact, dice),
        8 | 9 => mangled_batch(templates, dice, correlation),
        _ => {
            let body = mutate(&templates.bodies, dice);
            sealed(&Template { api: template.api, body, payload: template.payload.clone() }, correlation)
        }
    }
}

/// Flips some bits in the first `end` bytes.
fn flipped(mut bytes: Vec<u8>, dice: &mut Dice, end: usize) -> Vec<u8> {
    for _ in 0..dice.length(8) {
        let index = dice.below(bytes.len().min(end));
        bytes[index] ^= 1 << dice.below(8);
    }
    bytes
}

/// Makes a frame announce a wrong length, with or without a matching checksum.
fn oversized(mut bytes: Vec<u8>, dice: &mut Dice) -> Vec<u8> {
    let at = *dice.pick(&LENGTHS_AT);
    bytes[at..at + 4].copy_from_slice(&dice.pick(LENGTHS).to_le_bytes());
    let excess = dice.length(EXCESS_BYTES_MAX);
    bytes.extend_from_slice(&vec![dice.number() as u8; excess]);
    if dice.once_in(2) {
        frame_target::seal(&mut bytes);
    }
    bytes
}

/// Builds a produce request that is valid except for its batch.
fn mangled_batch(templates: &Templates, dice: &mut Dice, correlation: u32) -> Vec<u8> {
    let mut mangled = mutate(&templates.batches, dice);
    if !dice.once_in(4) {
        batch::seal(&mut mangled);
    }
    let partition = PartitionIndex(dice.below(PREY_PARTITIONS as usize) as u32);
    let request = produce_request(templates.prey, partition, &mangled);
    let api = frame::Api::Produce;
    let length = u32::try_from(mangled.len()).expect("mutations are short");
    [&frame::encode(api.number(), false, 0, correlation, &request, length)[..], &mangled].concat()
}

/// Builds a request frame with a correct checksum.
fn sealed(template: &Template, correlation: u32) -> Vec<u8> {
    let Template { api, body, payload } = template;
    let [body_length, payload_length] =
        [body, payload].map(|bytes| u32::try_from(bytes.len()).expect("requests are short"));
    let mut bytes =
        frame::encode_error(api.number(), correlation, ringmain_wire::native::errors::ErrorCode::None, "")
            .to_vec();
    bytes.truncate(HEADER_BYTES);
    // Mark the frame as a request, since it was encoded as a response.
    bytes[4] = 0;
    bytes[LENGTHS_AT[0]..LENGTHS_AT[0] + 4].copy_from_slice(&body_length.to_le_bytes());
    bytes[LENGTHS_AT[1]..LENGTHS_AT[1] + 4].copy_from_slice(&payload_length.to_le_bytes());
    bytes.extend_from_slice(body);
    bytes.extend_from_slice(payload);
    frame_target::seal(&mut bytes);
    bytes
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::TopicId;

    use super::*;

    #[test]
    fn seed_and_number_decide_a_script_and_every_ending_is_met() {
        let templates = Templates::about(TopicId([7; 16]));
        let (mut responses, mut closed, mut open, mut frames) = (0, 0, 0, 0);
        for number in 0..2_000 {
            let made = script(&templates, 1, number);
            assert_eq!(made.bytes, script(&templates, 1, number).bytes);
            assert_ne!(made.bytes, script(&templates, 2, number).bytes);
            responses += made.expected.responses.len();
            closed += usize::from(made.expected.closes);
            open += usize::from(made.expected.is_open());
            frames += made.frames;
        }
        assert!(responses > 2_000 && closed > 500 && open > 200, "{responses} {closed} {open} of {frames}");
    }

    #[test]
    fn intact_frames_are_those_of_the_encoder() {
        let templates = Templates::about(TopicId([7; 16]));
        let encoded = frame::encode(
            frame::Api::ListTopics.number(),
            false,
            0,
            9,
            &ringmain_wire::native::messages::ListTopicsRequest { internal: true },
            0,
        );
        let template =
            templates.requests.iter().find(|request| request.api == frame::Api::ListTopics).unwrap();
        assert_eq!(sealed(template, 9), encoded);
    }
}
