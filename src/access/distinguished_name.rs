//! Formats the distinguished names of certificates as Java does, which is how Kafka names its users: RFC 2253, last component first.

use x509_parser::asn1_rs::{Any, Tag, ToDer};
use x509_parser::x509::{AttributeTypeAndValue, RelativeDistinguishedName, X509Name};

/// The attributes that have a keyword in RFC 2253. All others are identified by their OID.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];
/// The ASN.1 types that Java treats as strings. It decodes all of them as UTF-8.
const STRING_TYPES: [Tag; 6] = [
    Tag::Utf8String,
    Tag::PrintableString,
    Tag::T61String,
    Tag::Ia5String,
    Tag::GeneralString,
    Tag::BmpString,
];

/// Formats the whole name, as in `CN=ann,OU=Orders,C=DE`.
pub(super) fn format_name(name: &X509Name<'_>) -> String {
    let part = |part: &RelativeDistinguishedName<'_>| joined(part.iter().map(attribute), "+");
    let mut parts: Vec<String> = name.iter_rdn().map(part).collect();
    parts.reverse();
    parts.join(",")
}

fn joined(parts: impl Iterator<Item = String>, between: &str) -> String {
    parts.collect::<Vec<_>>().join(between)
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let (number, value) = (attribute.attr_type().to_id_string(), attribute.attr_value());
    match KEYWORDS.iter().find(|(known, _)| *known == number) {
        Some((_, keyword)) if STRING_TYPES.contains(&value.tag()) => {
            format!("{keyword}={}", escaped(&String::from_utf8_lossy(value.as_bytes())))
        }
        Some((_, keyword)) => format!("{keyword}=#{}", encoded(value)),
        None => format!("{number}=#{}", encoded(value)),
    }
}

/// Returns the value's DER encoding, including its tag and length, in hexadecimal.
fn encoded(value: &Any<'_>) -> String {
    let bytes = value.to_der_vec().expect("what was read can be written");
    joined(bytes.iter().map(|byte| format!("{byte:02x}")), "")
}

/// Escapes special characters and leading and trailing blanks with a backslash.
fn escaped(text: &str) -> String {
    const SPECIAL_CHARACTERS: &str = ",=+<>#;\"\\";
    let is_blank = |character| matches!(character, ' ' | '\r');
    let begin = text.len() - text.trim_start_matches(is_blank).len();
    let end = text.trim_end_matches(is_blank).len();
    let mut escaped = String::with_capacity(text.len());
    for (index, character) in text.char_indices() {
        if character == '\0' {
            escaped.push_str("\\00");
            continue;
        }
        if index < begin || index >= end || SPECIAL_CHARACTERS.contains(character) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

#[cfg(test)]
mod tests {
    use x509_parser::prelude::FromDer;

    use super::*;

    /// DER-encoded names, with the output of Java 17's `X500Principal.getName()` for each.
    const PRINTED_BY_JAVA: [(&str, &str); 22] = [
        (
            "303b310b3009060355040613024445310d300b060355040a0c0441636d65310f300d060355040b0c064f7264657273310c300a06035504030c03616e6e",
            "CN=ann,OU=Orders,O=Acme,C=DE",
        ),
        (
            "302b311d300a06035504030c03616e6e300f060a0992268993f22c6401010c0137310a3008060355040a0c0162",
            "O=b,CN=ann+UID=7",
        ),
        ("300c310a300806035504070c0178", "L=x"),
        ("300c310a300806035504080c0178", "ST=x"),
        ("300c310a300806035504090c0178", "STREET=x"),
        ("30133111300f060a0992268993f22c640119160178", "DC=x"),
        ("30123110300e06092a864886f70d010901160178", "1.2.840.113549.1.9.1=#160178"),
        ("300c310a300806035504050c0178", "2.5.4.5=#0c0178"),
        ("300f310d300b06042a039f200c03616263", "1.2.3.4000=#0c03616263"),
        (
            "3020311e301c06035504030c15612c623d632b643c653e6623673b6822695c6a2f6b",
            r#"CN=a\,b\=c\+d\<e\>f\#g\;h\"i\\j/k"#,
        ),
        ("30123110300e06035504030c07202074776f2020", r"CN=\ \ two\ \ "),
        ("300c310a300806035504030c0120", r"CN=\ "),
        ("300b3109300706035504030c00", "CN="),
        ("30133111300f06035504030c08c3a46e6e20e697a5", "CN=\u{e4}nn \u{65e5}"),
        ("300e310c300a06035504030c03610062", r"CN=a\00b"),
        ("300f310d300b06035504030c040d20610d", "CN=\\\r\\ a\\\r"),
        ("300e310c300a0603550403140361e462", "CN=a\u{fffd}b"),
        ("300f310d300b06035504031e0400e40062", "CN=\\00\u{fffd}\\00b"),
        ("300f310d300b06035504030c0461ffc362", "CN=a\u{fffd}\u{fffd}b"),
        ("300d310b3009060355040312023132", "CN=#12023132"),
        ("300c310a30080603550403020105", "CN=#020105"),
        ("3000", ""),
    ];

    #[test]
    fn names_are_those_that_java_prints() {
        for (der, printed) in PRINTED_BY_JAVA {
            let byte = |index| u8::from_str_radix(&der[index..index + 2], 16).unwrap();
            let der: Vec<u8> = (0..der.len()).step_by(2).map(byte).collect();
            let (_, name) = X509Name::from_der(&der).unwrap();
            assert_eq!(format_name(&name), printed);
        }
    }
}
