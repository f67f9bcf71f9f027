//! The header `traceparent` of W3C Trace Context (<https://www.w3.org/TR/trace-context/#traceparent-header>), as records carry it.

/// The name of the header.
pub const TRACEPARENT: &str = "traceparent";

/// Length of a value of version 0: `00-`, 32 digits of the trace, `-`, 16 of the span, `-`, 2 of the flags.
pub const TRACEPARENT_BYTES: usize = 55;

const SAMPLED: u8 = 1;

/// The span that a record comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceParent {
    /// The trace ID; never 0.
    pub trace: u128,
    /// The span ID; never 0.
    pub span: u64,
    /// The trace flags. The lowest bit means that the trace is sampled.
    pub flags: u8,
}

impl TraceParent {
    /// Parses the header's value. Returns `None` if it is invalid, in which case the record belongs to no trace.
    pub fn parse(value: &[u8]) -> Option<Self> {
        let (known, more) = value.split_first_chunk::<TRACEPARENT_BYTES>()?;
        let version = number(&known[..2])?;
        // Later versions may add fields.
        let ends_well = more.is_empty() || (version > 0 && more[0] == b'-');
        if version == 0xff || !ends_well || [known[2], known[35], known[52]] != [b'-'; 3] {
            return None;
        }
        let (trace, span) = (number(&known[3..35])?, number(&known[36..52])? as u64);
        let flags = number(&known[53..])? as u8;
        (trace != 0 && span != 0).then_some(Self { trace, span, flags })
    }

    /// Like `parse`, but only for a sampled trace. Reads just one byte of any other value.
    #[inline]
    pub fn parse_sampled(value: &[u8]) -> Option<Self> {
        let flags = digit(*value.get(TRACEPARENT_BYTES - 1)?)?;
        if flags & SAMPLED == 0 { None } else { Self::parse(value) }
    }

    /// Encodes the header's value.
    pub fn to_bytes(self) -> [u8; TRACEPARENT_BYTES] {
        let mut value = [b'-'; TRACEPARENT_BYTES];
        write(0, &mut value[..2]);
        write(self.trace, &mut value[3..35]);
        write(self.span.into(), &mut value[36..52]);
        write(self.flags.into(), &mut value[53..]);
        value
    }
}

#[inline]
const fn digit(byte: u8) -> Option<u8> {
    match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        _ => None,
    }
}

fn number(digits: &[u8]) -> Option<u128> {
    digits.iter().try_fold(0, |number, &byte| Some(number << 4 | u128::from(digit(byte)?)))
}

fn write(mut number: u128, digits: &mut [u8]) {
    for byte in digits.iter_mut().rev() {
        *byte = b"0123456789abcdef"[number as usize & 15];
        number >>= 4;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VALUE: &str = "00-0af7651916cd43dd8448eb211c80319c-00f067aa0ba902b7-01";

    fn parse(value: &str) -> Option<TraceParent> {
        TraceParent::parse(value.as_bytes())
    }

    #[test]
    fn a_value_is_read_and_written() {
        let parent = TraceParent {
            trace: 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c,
            span: 0xf0_67aa_0ba9_02b7,
            flags: 1,
        };
        assert_eq!(parse(VALUE), Some(parent));
        assert_eq!(parent.to_bytes(), VALUE.as_bytes());
        assert_eq!(parse(&format!("cc{}-more", &VALUE[2..])), Some(parent), "a later version");
    }

    #[test]
    fn only_the_lowest_flag_says_sampled() {
        for flags in 0..=u8::MAX {
            let parent = TraceParent { trace: 1, span: 2, flags };
            assert_eq!(TraceParent::parse_sampled(&parent.to_bytes()), (flags % 2 == 1).then_some(parent));
        }
    }

    #[test]
    fn what_breaks_a_rule_belongs_to_no_trace() {
        let broken = [
            VALUE[..54].to_owned(),
            format!("{VALUE}-more"),
            format!("cc{}more", &VALUE[2..]),
            format!("ff{}", &VALUE[2..]),
            VALUE.to_uppercase(),
            VALUE.replace('-', "_"),
            VALUE.replace("0af7651916cd43dd8448eb211c80319c", &"0".repeat(32)),
            VALUE.replace("00f067aa0ba902b7", &"0".repeat(16)),
        ];
        for value in broken {
            assert_eq!(parse(&value), None, "{value}");
        }
    }
}
