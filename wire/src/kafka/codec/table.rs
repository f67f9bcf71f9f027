//! The macro that derives structures, defaults, decoding and encoding from a table describing the messages of an API.
//!
//! Fields are listed in Kafka's wire order and use Kafka's names. A rule in brackets after the type describes differences between versions:
//!
//! | rule | the field |
//! |---|---|
//! | none | is present in every version |
//! | `[3..]`, `[..=12]` | is present in these versions; in others it is not written and is read as its default |
//! | `[3.., else -1]` | has a default other than zero, empty or `None` |
//! | `[.., null 1..]` | is nullable in some versions only; in others `None` is written as empty |
//! | `[12.., tag 0]` | is a tagged field: it is written only if it differs from its default |
//!
//! Everything is `#[inline]` so that only the code that is used gets compiled.
//!
//! Strings are `&str` in requests and `Cow<str>` in responses, so that a response can own strings built for it.

/// Derives the message types and their codecs from the table of an API.
macro_rules! table {
    (
        $api:ident => $request:ident $(<$request_life:lifetime>)?, $response:ident $(<$response_life:lifetime>)?;
        $(
            $(#[$about:meta])*
            pub struct $name:ident $(<$life:lifetime>)? {
                $( $(#[$field_about:meta])* $field:ident : $type:ty $([$($rule:tt)+])?, )*
            }
        )+
    ) => {
        $(
            $(#[$about])*
            #[derive(Clone, Debug, PartialEq)]
            pub struct $name $(<$life>)? {
                $(
                    $(#[$field_about])*
                    #[doc = ""]
                    #[doc = $crate::kafka::codec::versions_advertised!($($($rule)+)?)]
                    pub $field: $type,
                )*
            }

            impl $(<$life>)? Default for $name $(<$life>)? {
                #[inline]
                fn default() -> Self {
                    Self { $( $field: $crate::kafka::codec::default_of!($($($rule)+)?), )* }
                }
            }

            impl<'a> $crate::kafka::codec::Field<'a> for $name $(<$life>)? {
                const BYTES_MIN: usize = 0 $( + $crate::kafka::codec::bytes_of!('a, $type $(, $($rule)+)?) )*;

                #[inline]
                fn read(
                    reader: &mut $crate::kafka::codec::Reader<'a>,
                ) -> Result<Self, $crate::kafka::DecodeError> {
                    let this = Self {
                        $( $field: $crate::kafka::codec::read_field!(reader $(, $($rule)+)?), )*
                    };
                    if !reader.has_tagged_fields() {
                        return Ok(this);
                    }
                    // Only this copy has its address taken, so the one above stays in registers.
                    let mut this = this;
                    reader.each_tagged_field(&mut |tag, value| {
                        let this = &mut this;
                        $( $crate::kafka::codec::read_tagged_field!(tag, value, this.$field $(, $($rule)+)?); )*
                        _ = (this, tag, value);
                        Ok(false)
                    })?;
                    Ok(this)
                }

                #[inline]
                fn write(&self, writer: &mut $crate::kafka::codec::Writer) {
                    $( $crate::kafka::codec::write_field!(writer, self.$field $(, $($rule)+)?); )*
                    if let Some(count_at) = writer.begin_tagged_fields() {
                        $( $crate::kafka::codec::write_tagged_field!(
                            writer, count_at, self.$field $(, $($rule)+)?
                        ); )*
                        _ = count_at;
                    }
                }
            }

            #[cfg(test)]
            impl<'a> $crate::kafka::tests::random::Random<'a> for $name $(<$life>)? {
                fn random(dice: &mut $crate::kafka::tests::random::Dice<'a>) -> Self {
                    Self { $( $field: $crate::kafka::tests::random::Random::random(dice), )* }
                }
            }
        )+

        impl<'a> $crate::kafka::Request<'a> for $request $(<$request_life>)? {
            const API: $crate::kafka::Api = $crate::kafka::Api::$api;

            #[inline]
            fn decode(body: &'a [u8], version: i16) -> Result<Self, $crate::kafka::DecodeError> {
                $crate::kafka::message::decode_request(Self::API, body, version)
            }

            #[inline]
            fn decode_repaired(
                body: &'a [u8],
                version: i16,
                repaired: &'a $crate::kafka::RepairedTexts,
            ) -> Result<Self, $crate::kafka::DecodeError> {
                $crate::kafka::message::decode_repaired(Self::API, body, version, repaired)
            }

            #[inline]
            fn encode(&self, correlation_id: i32, client_id: &str, version: i16) -> $crate::kafka::Encoded {
                $crate::kafka::message::encode_request(Self::API, correlation_id, client_id, version, self)
            }
        }

        impl<'a> $crate::kafka::Response<'a> for $response $(<$response_life>)? {
            const API: $crate::kafka::Api = $crate::kafka::Api::$api;

            #[inline]
            fn decode(frame: &'a [u8], version: i16) -> Result<(i32, Self), $crate::kafka::DecodeError> {
                $crate::kafka::message::decode_response(Self::API, frame, version)
            }

            #[inline]
            fn encode(&self, correlation_id: i32, version: i16) -> $crate::kafka::Encoded {
                $crate::kafka::message::encode_response(Self::API, correlation_id, version, self)
            }
        }
    };
}

/// Expands to the documentation line that lists a field's versions.
macro_rules! versions_advertised {
    () => {
        "In every version."
    };
    ($($rule:tt)+) => {
        concat!("Versions: `", stringify!($($rule)+), "`.")
    };
}

/// Expands to the value of an absent field.
macro_rules! default_of {
    ($versions:expr, else $default:expr) => {
        $default
    };
    ($versions:expr, tag $tag:literal, else $default:expr) => {
        $default
    };
    ($($rule:tt)*) => {
        Default::default()
    };
}

/// Expands to the minimum encoded size of a field: 0 if it can be absent.
macro_rules! bytes_of {
    ($life:lifetime, $type:ty) => {
        <$type as $crate::kafka::codec::Field<$life>>::BYTES_MIN
    };
    ($life:lifetime, $type:ty, .., tag $($rest:tt)+) => {
        0
    };
    ($life:lifetime, $type:ty, .., $($rest:tt)+) => {
        $crate::kafka::codec::bytes_of!($life, $type)
    };
    ($life:lifetime, $type:ty, $($rule:tt)+) => {
        0
    };
}

/// Reads a field. Yields the default if the version lacks the field, and for tagged fields, which are read later.
macro_rules! read_field {
    ($reader:ident) => {
        $crate::kafka::codec::Field::read($reader)?
    };
    ($reader:ident, $versions:expr, null $null_versions:expr) => {
        if $crate::kafka::codec::covers($versions, $reader.version()) {
            let may_be_null = $crate::kafka::codec::covers($null_versions, $reader.version());
            $crate::kafka::codec::read_maybe_null($reader, may_be_null)?
        } else {
            None
        }
    };
    ($reader:ident, $versions:expr, tag $($rest:tt)+) => {
        $crate::kafka::codec::default_of!($versions, tag $($rest)+)
    };
    ($reader:ident, $versions:expr $(, else $default:expr)?) => {
        if $crate::kafka::codec::covers($versions, $reader.version()) {
            $crate::kafka::codec::Field::read($reader)?
        } else {
            $crate::kafka::codec::default_of!($versions $(, else $default)?)
        }
    };
}

macro_rules! read_tagged_field {
    ($tag:ident, $reader:ident, $this:ident.$field:ident, $versions:expr, tag $own:literal $($rest:tt)*) => {
        if $tag == $own && $crate::kafka::codec::covers($versions, $reader.version()) {
            $this.$field = $crate::kafka::codec::Field::read($reader)?;
            return Ok(true);
        }
    };
    ($($other:tt)*) => {};
}

macro_rules! write_field {
    ($writer:ident, $this:ident.$field:ident) => {
        $crate::kafka::codec::Field::write(&$this.$field, $writer);
    };
    ($writer:ident, $this:ident.$field:ident, $versions:expr, null $null_versions:expr) => {
        if $crate::kafka::codec::covers($versions, $writer.version()) {
            if $crate::kafka::codec::covers($null_versions, $writer.version()) {
                $crate::kafka::codec::Field::write(&$this.$field, $writer);
            } else {
                $crate::kafka::codec::write_present(&$this.$field, $writer);
            }
        }
    };
    ($writer:ident, $this:ident.$field:ident, $versions:expr, tag $($rest:tt)+) => {};
    ($writer:ident, $this:ident.$field:ident, $versions:expr $(, else $default:expr)?) => {
        if $crate::kafka::codec::covers($versions, $writer.version()) {
            $crate::kafka::codec::Field::write(&$this.$field, $writer);
        }
    };
}

macro_rules! write_tagged_field {
    (
        $writer:ident, $count_at:ident, $this:ident.$field:ident,
        $versions:expr, tag $tag:literal $(, else $default:expr)?
    ) => {
        if $crate::kafka::codec::covers($versions, $writer.version())
            && $crate::kafka::codec::differs(
                &$this.$field,
                $crate::kafka::codec::default_of!($versions, tag $tag $(, else $default)?),
            )
        {
            $writer.tagged_field($count_at, $tag, |writer| {
                $crate::kafka::codec::Field::write(&$this.$field, writer);
            });
        }
    };
    ($($other:tt)*) => {};
}

pub(in crate::kafka) use {
    bytes_of, default_of, read_field, read_tagged_field, table, versions_advertised, write_field,
    write_tagged_field,
};
