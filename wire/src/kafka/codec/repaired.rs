//! Storage for strings that were not valid UTF-8 and were decoded lossily, as Kafka does.

use core::cell::OnceCell;

/// The strings of one request that were not valid UTF-8, with U+FFFD replacing invalid sequences. Kafka decodes them the same way, so a
/// client that sends Latin-1 still gets a response.
#[derive(Debug, Default)]
pub struct RepairedTexts {
    first: OnceCell<Box<(String, Self)>>,
}

impl RepairedTexts {
    /// Stores the lossy decoding of `bytes`. Returns the string and the list node in which to store the next one.
    pub(super) fn keep(&self, bytes: &[u8]) -> (&str, &Self) {
        let mut end = self;
        while let Some(kept) = end.first.get() {
            end = &kept.1;
        }
        let text = String::from_utf8_lossy(bytes).into_owned();
        let (text, rest) = &**end.first.get_or_init(|| Box::new((text, Self::default())));
        (text, rest)
    }
}

/// Drops the list iteratively: a request may have enough strings for recursion to overflow the stack.
impl Drop for RepairedTexts {
    fn drop(&mut self) {
        let mut next = self.first.take();
        while let Some(mut kept) = next {
            next = kept.1.first.take();
        }
    }
}
