//! Generates messages with random contents from bytes that proptest chooses, and shrinks on failure.

use std::borrow::Cow;

use crate::ids::TopicId;
use crate::kafka::{Elements, ErrorCode, Records, ShortList};

/// Strings are slices of this text. It is longer than 127 bytes, so that two-byte lengths occur, and has characters of one to four bytes.
const TEXT: &str = "orders.eu-1 Bestellungen für Köln, заказы, 注文, 𝄞 and then more of it, until all of this text is longer \
                    than a length of one byte can say, which it is about here.";

/// Makes choices from the given bytes. Once they are used up, every value is zero, empty or none.
#[derive(Debug)]
pub(in crate::kafka) struct Dice<'a> {
    bytes: &'a [u8],
}

/// A type that can be generated at random.
pub(in crate::kafka) trait Random<'a>: Sized {
    fn random(dice: &mut Dice<'a>) -> Self;
}

impl<'a> Dice<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self { bytes }
    }

    pub(super) fn byte(&mut self) -> u8 {
        self.take(1).first().copied().unwrap_or_default()
    }

    fn take(&mut self, length: usize) -> &'a [u8] {
        let (taken, rest) = self.bytes.split_at(length.min(self.bytes.len()));
        self.bytes = rest;
        taken
    }

    fn bits(&mut self) -> u64 {
        match self.byte() {
            0 => 0,
            1 => u64::MAX,
            2 => 0x8000_0000_8000_8080,
            3 => 0x7fff_ffff_7fff_7f7f,
            _ => self.take(8).iter().fold(0, |bits, &byte| bits << 8 | u64::from(byte)),
        }
    }
}

macro_rules! numbers {
    ($($number:ty),+) => {$(
        impl Random<'_> for $number {
            fn random(dice: &mut Dice<'_>) -> Self {
                dice.bits() as $number
            }
        }
    )+};
}

numbers!(i8, i16, u16, i32, i64, f64);

impl Random<'_> for bool {
    fn random(dice: &mut Dice<'_>) -> Self {
        dice.byte() % 2 == 1
    }
}

impl Random<'_> for ErrorCode {
    fn random(dice: &mut Dice<'_>) -> Self {
        Self::ALL[usize::from(dice.byte()) % Self::ALL.len()]
    }
}

impl Random<'_> for [u8; 16] {
    fn random(dice: &mut Dice<'_>) -> Self {
        u128::from(dice.bits()).to_be_bytes()
    }
}

impl Random<'_> for TopicId {
    fn random(dice: &mut Dice<'_>) -> Self {
        Self(Random::random(dice))
    }
}

impl<'a> Random<'a> for &'a str {
    fn random(dice: &mut Dice<'a>) -> Self {
        &TEXT[..TEXT.floor_char_boundary(dice.byte().into())]
    }
}

impl<'a> Random<'a> for Cow<'a, str> {
    fn random(dice: &mut Dice<'a>) -> Self {
        Self::Borrowed(Random::random(dice))
    }
}

impl<'a> Random<'a> for &'a [u8] {
    fn random(dice: &mut Dice<'a>) -> Self {
        let length = dice.byte();
        dice.take(length.into())
    }
}

impl<'a> Random<'a> for Records<'a> {
    fn random(dice: &mut Dice<'a>) -> Self {
        Self::Within(Random::random(dice))
    }
}

impl<'a, T: Random<'a>> Random<'a> for Vec<T> {
    fn random(dice: &mut Dice<'a>) -> Self {
        let count = match dice.byte() {
            255 => 130,
            byte => byte % 4,
        };
        let mut elements = Self::with_capacity(count.into());
        for _ in 0..count {
            elements.push(T::random(dice));
        }
        elements
    }
}

impl<'a, T: Random<'a>> Random<'a> for Elements<T> {
    fn random(dice: &mut Dice<'a>) -> Self {
        Self::Within(Random::random(dice))
    }
}

impl<'a, T: Random<'a>> Random<'a> for ShortList<T> {
    fn random(dice: &mut Dice<'a>) -> Self {
        Self::Many(Random::random(dice))
    }
}

impl<'a, T: Random<'a>> Random<'a> for Option<T> {
    fn random(dice: &mut Dice<'a>) -> Self {
        (!dice.byte().is_multiple_of(4)).then(|| T::random(dice))
    }
}
