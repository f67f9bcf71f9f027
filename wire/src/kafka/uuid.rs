//! Kafka's text form of ids.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};

/// Formats 16 bytes as a Kafka UUID: 22 characters of URL-safe Base64.
pub fn format_uuid(id: &[u8; 16]) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(id)
}

#[test]
fn ids_are_written_as_kafka_writes_them() {
    assert_eq!(
        format_uuid(&0x4a30_a35e_2f52_4f9c_ba61_3589_26ae_8354_u128.to_be_bytes()),
        "SjCjXi9ST5y6YTWJJq6DVA"
    );
    assert_eq!(format_uuid(&[0xff; 16]), "_____________________w");
}
