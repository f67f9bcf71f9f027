//! Tests the event loop on a kernel without any of the newer system calls.

use std::io;
use std::ops::Range;
use std::thread;

use seccompiler::{BpfProgram, SeccompAction, SeccompFilter, TargetArch, apply_filter};

/// The system calls added to x86-64 after Linux 4.4, from `copy_file_range` on, with a margin for future ones.
const NEWER_CALLS: Range<i64> = 326..512;
/// `rseq`: the C library detected it at process start, and aborts the process if it is denied to a new thread.
const FOUND_BEFORE: i64 = 334;

/// Blocks the newer system calls for this thread and all threads it starts from now on.
fn forget_newer_calls() -> io::Result<()> {
    let refused = NEWER_CALLS.filter(|&call| call != FOUND_BEFORE);
    let rules = refused.map(|call| (call, Vec::new())).collect();
    let unknown = SeccompAction::Errno(rustix::io::Errno::NOSYS.raw_os_error().unsigned_abs());
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, unknown, TargetArch::x86_64);
    let program: BpfProgram = filter.and_then(TryInto::try_into).map_err(io::Error::other)?;
    apply_filter(&program).map_err(io::Error::other)
}

#[test]
fn system_calls_of_linux_4_4_are_enough() {
    let old = thread::spawn(|| {
        forget_newer_calls().expect("a thread may confine itself");
        crate::files::what_was_written_durably_is_read_back();
        crate::files::names_are_created_once_and_removed();
        crate::network::an_echo_takes_two_enters_and_idleness_none();
        crate::dialling::dialled_connection_behaves_like_an_accepted_one();
        crate::start::deadlines_are_kept_asleep_and_spinning();
    });
    old.join().expect("all of it works there");
}
