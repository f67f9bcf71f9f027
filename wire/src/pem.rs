//! Reads PEM files, which may be concatenated, indented, and have text around their blocks.

use crate::text::decode_lossy;

/// One PEM block, between its BEGIN and END lines.
#[derive(Debug, PartialEq, Eq)]
pub struct Section {
    /// The label, such as `CERTIFICATE`.
    pub label: String,
    /// Whether the headers show that the block uses the legacy encryption from before PKCS#8.
    pub has_legacy_encryption: bool,
    /// The contents.
    pub der: Vec<u8>,
}

impl Section {
    /// Returns whether the block is a certificate. Old programs write the second label.
    pub fn is_certificate(&self) -> bool {
        ["CERTIFICATE", "X509 CERTIFICATE"].contains(&self.label.as_str())
    }
}

/// Returns the blocks of a file in order. There may be none.
///
/// # Errors
/// Returns an error if a block is malformed. It quotes nothing, because the block may be a key.
pub fn sections(file: &[u8]) -> Result<Vec<Section>, &'static str> {
    // The library would read blocks that are commented out, and take any empty line for the end of headers, of which this is the last.
    let ending = |line: &str| if line.starts_with("DEK-Info:") { "\n\n" } else { "\n" };
    let text: String = decode_lossy(file)
        .split(['\r', '\n'])
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .flat_map(|line| [line, ending(line)])
        .collect();
    let blocks = pem::parse_many(&text).map_err(|_| "a PEM block in it is damaged")?;
    if blocks.len() < text.matches("-----BEGIN ").count() {
        return Err("a PEM block in it has no end: the file is not whole");
    }
    let section = |block: pem::Pem| Section {
        label: block.tag().to_owned(),
        has_legacy_encryption: block.headers().get("DEK-Info").is_some(),
        der: block.into_contents(),
    };
    Ok(blocks.into_iter().map(section).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::tests::encodings;

    const PLAIN: &str = "Bag Attributes\n-----BEGIN CERTIFICATE-----\nAQID\nBAUG\n-----END CERTIFICATE-----\n\
        -----BEGIN EC PARAMETERS-----\nBwg=\n-----END EC PARAMETERS-----\n";

    #[test]
    fn sections_are_read_however_an_editor_has_saved_them() {
        let plain = sections(PLAIN.as_bytes()).unwrap();
        let found: Vec<_> = plain.iter().map(|section| (section.label.as_str(), &section.der[..])).collect();
        assert_eq!(found, [("CERTIFICATE", &[1, 2, 3, 4, 5, 6][..]), ("EC PARAMETERS", &[7, 8])]);
        let edited = ["\r\n", "\r", "\n\n", " \t\n    "].map(|ending| PLAIN.replace('\n', ending));
        let commented = format!("# {}\n{PLAIN}", PLAIN.replace('\n', "\n# "));
        let latin_1 = [b"friendlyName: M\xfcller\n", PLAIN.as_bytes()].concat();
        for saved in edited.iter().chain([&commented]).flat_map(|text| encodings(text)).chain([latin_1]) {
            assert_eq!(sections(&saved).as_ref(), Ok(&plain), "{}", saved.escape_ascii());
        }
    }

    #[test]
    fn files_may_be_concatenated_with_their_marks_and_without_final_newlines() {
        for file in encodings(PLAIN.trim_start_matches("Bag Attributes\n").trim_end()) {
            assert_eq!(sections(&file.repeat(3)).map(|found| found.len()), Ok(6), "{}", file.escape_ascii());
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
    fn a_file_that_is_cut_off_or_damaged_is_reported() {
        let reported = |text: &str| sections(text.as_bytes()).unwrap_err();
        for length in [60, PLAIN.len() - 10] {
            assert!(reported(&PLAIN[..length]).contains("has no end"), "{length}");
        }
        assert!(reported(&PLAIN.replace("AQID", "A!")).contains("is damaged"));
        assert!(reported(&PLAIN.replace("-----END CERTIFICATE-----\n", "")).contains("is damaged"));
        assert_eq!(sections(b"\x30\x82\0\0 no text"), Ok(Vec::new()));
    }
}
