//! Content encoding of request bodies and content negotiation for responses (RFC 9110, 8.4 and 12.5).

use axum::http::header::{ACCEPT, CONTENT_ENCODING, IF_NONE_MATCH};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use bytes::Bytes;
use ringmain_wire::batch::{BatchError, Codec};

use super::problem::Problem;

/// The content encoding of a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ContentEncoding {
    Plain,
    Gzip,
}

impl ContentEncoding {
    /// Returns the encoding named in the request's headers.
    ///
    /// # Errors
    /// Returns an error if the encoding is unsupported.
    pub(super) fn of(headers: &HeaderMap) -> Result<Self, Problem> {
        let codings: Vec<String> =
            list_elements(headers, &CONTENT_ENCODING).filter(|coding| coding != "identity").collect();
        match codings.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            [] => Ok(Self::Plain),
            ["gzip" | "x-gzip"] => Ok(Self::Gzip),
            _ => {
                let detail =
                    format!("a body is sent as it is or with gzip, not with Content-Encoding {codings:?}");
                Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "unsupported", detail))
            }
        }
    }

    /// Decodes a body to at most `bytes_max` bytes.
    ///
    /// # Errors
    /// Returns an error if the result is larger or the body is not in this encoding.
    pub(super) fn decode(self, body: Bytes, bytes_max: usize) -> Result<Bytes, Problem> {
        if self == Self::Plain {
            return Ok(body);
        }
        let mut unpacked = Vec::new();
        match Codec::Gzip.decompress(&body, bytes_max, &mut unpacked) {
            Ok(()) => Ok(unpacked.into()),
            Err(BatchError::Decompressed { .. }) => {
                let detail = format!("unpacked the body is larger than {bytes_max} bytes: send less at once");
                Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "message_too_large", detail))
            }
            Err(_) => Err(Problem::invalid("the body is not gzip, as its Content-Encoding says")),
        }
    }
}

/// Returns whether a client accepts the media type `wanted` at least as much as `other`. Only explicitly named types count, since programs
/// accept everything else too.
pub(super) fn prefers(headers: &HeaderMap, wanted: &str, other: &str) -> bool {
    let weight = |name: &str| {
        let weights = list_elements(headers, &ACCEPT).filter_map(|accepted| {
            let (essence, parameters) = accepted.split_once(';').unwrap_or((&accepted, ""));
            let weight = parameters.split(';').find_map(|parameter| parameter.trim().strip_prefix("q="));
            (essence.trim() == name)
                .then(|| weight.map_or(1.0, |weight| weight.trim().parse().unwrap_or(0.0)))
        });
        weights.max_by(f32::total_cmp)
    };
    let wanted = weight(wanted).unwrap_or(0.0);
    wanted > 0.0 && wanted >= weight(other).unwrap_or(0.0)
}

/// Returns whether the client has cached the version `tag`. A compressing proxy makes tags weak.
pub(super) fn is_cached(headers: &HeaderMap, tag: &str) -> bool {
    list_elements(headers, &IF_NONE_MATCH).any(|known| known == "*" || known.trim_start_matches("w/") == tag)
}

/// Returns the elements of a list header, which may be repeated, in lower case.
fn list_elements(headers: &HeaderMap, name: &HeaderName) -> impl Iterator<Item = String> {
    let values = headers.get_all(name).iter().map(|value| value.to_str().unwrap_or("?"));
    let elements = values.flat_map(|value| value.split(',')).map(|element| element.trim().to_lowercase());
    elements.filter(|element| !element.is_empty()).collect::<Vec<_>>().into_iter()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(name: &HeaderName, values: &[&'static str]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for value in values {
            headers.append(name, value.parse().unwrap());
        }
        headers
    }

    #[test]
    fn a_packed_body_is_unpacked_within_its_bound() {
        let coding = |values: &[&'static str]| ContentEncoding::of(&headers(&CONTENT_ENCODING, values));
        assert_eq!(coding(&[]), Ok(ContentEncoding::Plain));
        assert_eq!(coding(&["identity"]), Ok(ContentEncoding::Plain));
        assert_eq!(coding(&["GZip"]), Ok(ContentEncoding::Gzip));
        for refused in [&["br"][..], &["gzip, gzip"], &["gzip", "zstd"]] {
            assert!(coding(refused).unwrap_err().text().contains("\"status\":415"), "{refused:?}");
        }
        let mut packed = Vec::new();
        Codec::Gzip.compress(&[b'x'; 1_000], &mut packed);
        let decode = |body: &[u8], bytes_max| ContentEncoding::Gzip.decode(body.to_vec().into(), bytes_max);
        assert_eq!(decode(&packed, 1_000).unwrap(), [b'x'; 1_000][..]);
        assert!(decode(&packed, 999).unwrap_err().text().contains("message_too_large"));
        assert!(decode(&packed[..packed.len() - 1], 1_000).unwrap_err().text().contains("not gzip"));
        assert!(decode(b"tea", 1_000).is_err());
    }

    #[test]
    fn what_a_client_has_is_known_by_its_tag_also_behind_proxies() {
        let is_cached = |values: &[&'static str]| is_cached(&headers(&IF_NONE_MATCH, values), "\"0a1b\"");
        assert!(
            is_cached(&["\"0a1b\""])
                && is_cached(&["W/\"0a1b\""])
                && is_cached(&["\"x\", W/\"0a1b\""])
                && is_cached(&["*"])
        );
        assert!(!is_cached(&[]) && !is_cached(&["\"0a1c\""]) && !is_cached(&["0a1b"]));
    }

    #[test]
    fn a_client_gets_events_if_it_wants_them_no_less_than_json() {
        let gets = |values: &[&'static str]| {
            prefers(&headers(&ACCEPT, values), "text/event-stream", "application/json")
        };
        for wanted in [
            &["text/event-stream"][..],
            &["Text/Event-Stream; charset=utf-8"],
            &["application/json, text/event-stream"],
            &["text/html", "text/event-stream;q=0.5"],
            &["application/json;q=0.4, text/event-stream;q=0.5"],
        ] {
            assert!(gets(wanted), "{wanted:?}");
        }
        for other in [
            &[][..],
            &["*/*"],
            &["text/event-stream;q=0"],
            &["text/event-stream; q=0.0, */*"],
            &["application/json, text/event-stream;q=0.5"],
            &["application/x-text/event-stream"],
        ] {
            assert!(!gets(other), "{other:?}");
        }
    }
}
