//! A lenient PEM parser that accepts byte order marks, any line endings, indentation and surrounding text.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use ringmain_client::pem_text_of;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// One PEM block, between its BEGIN and END lines.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Section {
    /// The label, such as `CERTIFICATE`.
    pub(super) label: String,
    /// Whether the headers show that the block uses the legacy encryption from before PKCS#8.
    pub(super) has_legacy_encryption: bool,
    pub(super) der: Vec<u8>,
}

impl Section {
    /// Returns whether the block is a certificate. Old programs write the second label.
    pub(super) fn is_certificate(&self) -> bool {
        ["CERTIFICATE", "X509 CERTIFICATE"].contains(&self.label.as_str())
    }
}

/// Returns the blocks of a file in order. There may be none.
///
/// # Errors
/// Returns an error that names the malformed block.
pub(super) fn sections(file: &[u8]) -> Result<Vec<Section>, String> {
    let text = pem_text_of(file);
    let mut sections = Vec::new();
    let mut open: Option<(usize, &str, String)> = None;
    for (index, line) in text.lines().map(str::trim).enumerate() {
        if let Some(label) = between(line, "-----BEGIN ") {
            if let Some((begun, label, _)) = open {
                return Err(unfinished(label, begun));
            }
            open = Some((index, label, String::new()));
        } else if let Some(label) = between(line, "-----END ") {
            match open.take() {
                Some((begun, opened, body)) if opened == label => {
                    let section = section(opened, &body)
                        .ok_or_else(|| format!("the {label} that begins in line {} is damaged", begun + 1))?;
                    sections.push(section);
                }
                Some((begun, opened, _)) => return Err(unfinished(opened, begun)),
                None => return Err(format!("line {} ends a {label} that never began", index + 1)),
            }
        } else if let Some((.., body)) = &mut open {
            body.push_str(line);
            body.push('\n');
        }
    }
    match open {
        Some((begun, label, _)) => Err(unfinished(label, begun)),
        None => Ok(sections),
    }
}

fn between<'line>(line: &'line str, start: &str) -> Option<&'line str> {
    line.strip_prefix(start)?.strip_suffix("-----")
}

fn unfinished(label: &str, begun: usize) -> String {
    format!("the {label} that begins in line {} has no end: the file is not whole", begun + 1)
}

fn section(label: &str, body: &str) -> Option<Section> {
    let is_header = |line: &&str| line.contains(':');
    let coded: String =
        body.lines().filter(|line| !is_header(line)).flat_map(str::split_whitespace).collect();
    let has_legacy_encryption = body.lines().filter(is_header).any(|line| line.contains("ENCRYPTED"));
    let der = BASE64.decode(coded).ok().filter(|der| !der.is_empty())?;
    Some(Section { label: label.to_owned(), has_legacy_encryption, der })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "Bag Attributes\n-----BEGIN CERTIFICATE-----\nAQID\nBAUG\n-----END CERTIFICATE-----\n\
        -----BEGIN EC PARAMETERS-----\nBwg=\n-----END EC PARAMETERS-----\n";

    #[test]
    fn sections_are_read_however_an_editor_has_saved_them() {
        let plain = sections(PLAIN.as_bytes()).unwrap();
        let found: Vec<_> = plain.iter().map(|section| (section.label.as_str(), &section.der[..])).collect();
        assert_eq!(found, [("CERTIFICATE", &[1, 2, 3, 4, 5, 6][..]), ("EC PARAMETERS", &[7, 8])]);
        let utf_16 = |mark: u16, bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            std::iter::once(mark).chain(PLAIN.encode_utf16()).flat_map(bytes).collect()
        };
        for saved in [
            PLAIN.replace('\n', "\r\n").into_bytes(),
            PLAIN.replace('\n', "\r").into_bytes(),
            format!("\u{feff}{PLAIN}").into_bytes(),
            PLAIN.replace('\n', " \n    ").into_bytes(),
            PLAIN.trim_end().as_bytes().to_vec(),
            PLAIN.replace('=', "").into_bytes(),
            utf_16(0xfeff, u16::to_le_bytes),
            utf_16(0xfeff, u16::to_be_bytes),
        ] {
            assert_eq!(sections(&saved).as_ref(), Ok(&plain), "{}", saved.escape_ascii());
        }
    }

    #[test]
    fn keys_of_old_programs_report_that_they_are_locked() {
        let text = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00\n\nAQID\n\
            -----END RSA PRIVATE KEY-----\n";
        let found = sections(text.as_bytes()).unwrap();
        assert!(found[0].has_legacy_encryption && found[0].der == [1, 2, 3], "{found:?}");
    }

    #[test]
    fn a_file_that_is_cut_off_or_damaged_is_reported_with_its_line() {
        let reported = |text: &str| sections(text.as_bytes()).unwrap_err();
        assert!(reported(&PLAIN[..60]).contains("begins in line 2 has no end"), "{}", reported(&PLAIN[..60]));
        assert!(reported(&PLAIN.replace("AQID", "A!")).contains("begins in line 2 is damaged"));
        assert!(reported(&PLAIN.replace("-----END CERTIFICATE-----\n", "")).contains("line 2 has no end"));
        assert_eq!(sections(b"\x30\x82\0\0 no text"), Ok(Vec::new()));
    }
}
