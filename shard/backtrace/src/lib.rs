//! A stub of the `backtrace` crate, with only the items that glommio references.
//!
//! glommio's stall detector would walk the stack and read debug information, but it is opt-in and never enabled here. Without this stub,
//! every build of the broker would compile readers for four object file formats.
//!
//! Must never import: anything.

/// A stack frame. This type is uninhabited.
#[derive(Clone, Copy, Debug)]
pub enum Frame {}

/// A captured stack frame. This type is uninhabited.
#[derive(Clone, Copy, Debug)]
pub enum BacktraceFrame {}

/// A backtrace, which is always empty.
#[derive(Clone, Debug, Default)]
pub struct Backtrace;

/// Does nothing. The real function calls `visit` for each stack frame.
pub fn trace_unsynchronized<F: FnMut(&Frame) -> bool>(visit: F) {
    drop(visit);
}

impl From<Frame> for BacktraceFrame {
    fn from(frame: Frame) -> Self {
        match frame {}
    }
}

impl From<Vec<BacktraceFrame>> for Backtrace {
    fn from(_: Vec<BacktraceFrame>) -> Self {
        Self
    }
}

impl Backtrace {
    /// Returns the frames, of which there are none.
    #[must_use]
    pub const fn frames(&self) -> &[BacktraceFrame] {
        &[]
    }

    /// Does nothing. The real method resolves symbol names.
    pub const fn resolve(&mut self) {}
}
