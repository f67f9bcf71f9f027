//! Creates an io_uring instance, and diagnoses why one cannot be created.

use std::{fs, io};

use io_uring::{IoUring, Probe, opcode};

use crate::ring::error::RingError;

/// Size of the submission queue. When it is full, its entries are submitted early.
const SUBMISSION_ENTRIES: u32 = 512;
/// Size of the completion queue. The kernel keeps any overflow in its own memory.
const COMPLETION_ENTRIES: u32 = 4096;
/// The sysctl that disables io_uring for some or all users (Linux 6.6, `Documentation/admin-guide/sysctl/kernel.rst`).
const DISABLED_SETTING: &str = "/proc/sys/kernel/io_uring_disabled";
/// Shows whether a seccomp filter applies to this process (proc(5)).
const STATUS: &str = "/proc/self/status";
const IS_FILTERED: &str = "Seccomp:\t2";

/// An operation's opcode, its name and the first Linux version that has it.
type RequiredOp = (u8, &'static str, &'static str);

/// The operations that the event loop uses.
const REQUIRED_OPS: &[RequiredOp] = &[
    (opcode::Accept::CODE, "IORING_OP_ACCEPT", "5.5"),
    (opcode::AsyncCancel::CODE, "IORING_OP_ASYNC_CANCEL", "5.5"),
    (opcode::Close::CODE, "IORING_OP_CLOSE", "5.6"),
    (opcode::Connect::CODE, "IORING_OP_CONNECT", "5.5"),
    (opcode::Fallocate::CODE, "IORING_OP_FALLOCATE", "5.6"),
    (opcode::Fsync::CODE, "IORING_OP_FSYNC", "5.1"),
    (opcode::LinkAt::CODE, "IORING_OP_LINKAT", "5.15"),
    (opcode::MkDirAt::CODE, "IORING_OP_MKDIRAT", "5.15"),
    (opcode::MsgRingData::CODE, "IORING_OP_MSG_RING", "5.18"),
    (opcode::OpenAt::CODE, "IORING_OP_OPENAT", "5.6"),
    (opcode::Read::CODE, "IORING_OP_READ", "5.6"),
    (opcode::Recv::CODE, "IORING_OP_RECV", "5.6"),
    (opcode::RenameAt::CODE, "IORING_OP_RENAMEAT", "5.11"),
    (opcode::Send::CODE, "IORING_OP_SEND", "5.6"),
    (opcode::SendMsg::CODE, "IORING_OP_SENDMSG", "5.3"),
    (opcode::Statx::CODE, "IORING_OP_STATX", "5.6"),
    (opcode::UnlinkAt::CODE, "IORING_OP_UNLINKAT", "5.11"),
    (opcode::Write::CODE, "IORING_OP_WRITE", "5.6"),
];

/// The operations that the background executor requires, whether we use them or not (`GLOMMIO_URING_OPS`).
const BACKGROUND_REQUIRED_OPS: &[RequiredOp] = &[
    (opcode::Nop::CODE, "IORING_OP_NOP", "5.1"),
    (opcode::Readv::CODE, "IORING_OP_READV", "5.1"),
    (opcode::Writev::CODE, "IORING_OP_WRITEV", "5.1"),
    (opcode::Fsync::CODE, "IORING_OP_FSYNC", "5.1"),
    (opcode::ReadFixed::CODE, "IORING_OP_READ_FIXED", "5.1"),
    (opcode::WriteFixed::CODE, "IORING_OP_WRITE_FIXED", "5.1"),
    (opcode::PollAdd::CODE, "IORING_OP_POLL_ADD", "5.1"),
    (opcode::PollRemove::CODE, "IORING_OP_POLL_REMOVE", "5.1"),
    (opcode::SendMsg::CODE, "IORING_OP_SENDMSG", "5.3"),
    (opcode::RecvMsg::CODE, "IORING_OP_RECVMSG", "5.3"),
    (opcode::Timeout::CODE, "IORING_OP_TIMEOUT", "5.4"),
    (opcode::TimeoutRemove::CODE, "IORING_OP_TIMEOUT_REMOVE", "5.5"),
    (opcode::Accept::CODE, "IORING_OP_ACCEPT", "5.5"),
    (opcode::LinkTimeout::CODE, "IORING_OP_LINK_TIMEOUT", "5.5"),
    (opcode::Connect::CODE, "IORING_OP_CONNECT", "5.5"),
    (opcode::Fallocate::CODE, "IORING_OP_FALLOCATE", "5.6"),
    (opcode::OpenAt::CODE, "IORING_OP_OPENAT", "5.6"),
    (opcode::Close::CODE, "IORING_OP_CLOSE", "5.6"),
    (opcode::Statx::CODE, "IORING_OP_STATX", "5.6"),
    (opcode::Read::CODE, "IORING_OP_READ", "5.6"),
    (opcode::Write::CODE, "IORING_OP_WRITE", "5.6"),
    (opcode::Send::CODE, "IORING_OP_SEND", "5.6"),
    (opcode::Recv::CODE, "IORING_OP_RECV", "5.6"),
];

/// Creates a ring for the calling thread. Only this thread may submit to it, and completions run only when this thread waits.
pub(super) fn create() -> Result<IoUring, RingError> {
    let ring = IoUring::builder()
        .setup_single_issuer()
        .setup_defer_taskrun()
        // Lets a spinning event loop see pending completions without a system call.
        .setup_taskrun_flag()
        // One bad request must not hold back the others in the same submission.
        .setup_submit_all()
        .setup_cqsize(COMPLETION_ENTRIES)
        .build(SUBMISSION_ENTRIES)
        .map_err(|error| setup_error(&error, &Restrictions::detect()))?;
    check_features(&ring)?;
    check_operations(&ring, REQUIRED_OPS)?;
    Ok(ring)
}

/// Checks that every shard can create a ring. Call this before starting anything else.
///
/// # Errors
/// Returns the reason why io_uring is unusable.
pub fn check_io_uring(shards: u16) -> Result<(), RingError> {
    // Create all rings at once: there may be memory for only some of them.
    let rings = (0..shards.max(1)).map(|_| create()).collect::<Result<Vec<_>, _>>()?;
    // A filter may allow creating a ring but not using it.
    rings[0].submit().map(drop).map_err(|error| use_error("io_uring_enter", &error, &Restrictions::detect()))
}

/// Checks that the background executor's requirements are met. This must come first: the executor exits the process if an operation is
/// missing, and if it cannot create a ring it panics, then and on every later attempt.
pub(crate) fn check_background_executor() -> Result<(), RingError> {
    let ring = IoUring::new(2).map_err(|error| setup_error(&error, &Restrictions::detect()))?;
    check_operations(&ring, BACKGROUND_REQUIRED_OPS)
}

/// System restrictions that may forbid io_uring on a kernel that has it.
#[derive(Clone, Copy, Debug, Default)]
struct Restrictions {
    /// 0 where the setting does not exist.
    disabled_level: u8,
    is_filtered: bool,
}

impl Restrictions {
    fn detect() -> Self {
        let level = fs::read_to_string(DISABLED_SETTING).ok().and_then(|level| level.trim().parse().ok());
        let status = fs::read_to_string(STATUS).unwrap_or_default();
        Self {
            disabled_level: level.unwrap_or(0),
            is_filtered: status.lines().any(|line| line == IS_FILTERED),
        }
    }
}

/// Diagnoses a failed `io_uring_setup`.
fn setup_error(error: &io::Error, guards: &Restrictions) -> RingError {
    match error.raw_os_error() {
        Some(libc::EPERM | libc::EACCES) if guards.disabled_level > 0 => {
            RingError::Disabled { level: guards.disabled_level }
        }
        // A filter may return any of these; ENOSYS makes programs assume an old kernel.
        Some(libc::ENOSYS | libc::EPERM | libc::EACCES) if guards.is_filtered => RingError::Filtered,
        Some(libc::ENOSYS) => RingError::Missing,
        Some(libc::EPERM | libc::EACCES) => RingError::Forbidden,
        Some(libc::ENOMEM) => RingError::MemoryLimit,
        // The arguments are valid on any kernel that knows the flags.
        Some(libc::EINVAL) => RingError::Unsupported { feature: "IORING_SETUP_DEFER_TASKRUN", linux: "6.1" },
        _ => RingError::call("io_uring_setup", error),
    }
}

/// Diagnoses an unexpected failure of a call on an existing ring.
fn use_error(name: &'static str, error: &io::Error, guards: &Restrictions) -> RingError {
    match error.raw_os_error() {
        Some(libc::ENOSYS | libc::EPERM | libc::EACCES) if guards.is_filtered => RingError::Filtered,
        _ => RingError::call(name, error),
    }
}

fn check_features(ring: &IoUring) -> Result<(), RingError> {
    let parameters = ring.params();
    let needed = [
        (parameters.is_feature_nodrop(), "IORING_FEAT_NODROP", "5.5"),
        (parameters.is_feature_submit_stable(), "IORING_FEAT_SUBMIT_STABLE", "5.5"),
        (parameters.is_feature_fast_poll(), "IORING_FEAT_FAST_POLL", "5.7"),
        (parameters.is_feature_ext_arg(), "IORING_FEAT_EXT_ARG", "5.11"),
        (parameters.is_feature_skip_cqe_on_success(), "IORING_FEAT_CQE_SKIP", "5.17"),
    ];
    match needed.into_iter().find(|(supported, ..)| !supported) {
        Some((_, feature, linux)) => Err(RingError::Unsupported { feature, linux }),
        None => Ok(()),
    }
}

fn check_operations(ring: &IoUring, needed: &[RequiredOp]) -> Result<(), RingError> {
    let mut probe = Probe::new();
    ring.submitter().register_probe(&mut probe).map_err(|error| {
        use_error("io_uring_register(IORING_REGISTER_PROBE)", &error, &Restrictions::detect())
    })?;
    match needed.iter().find(|(code, ..)| !probe.is_supported(*code)) {
        Some(&(_, feature, linux)) => Err(RingError::Unsupported { feature, linux }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_setup_says_why() {
        let open = Restrictions::default();
        let disabled = Restrictions { disabled_level: 2, is_filtered: true };
        let filtered = Restrictions { is_filtered: true, ..open };
        let cases = [
            (libc::ENOSYS, open, RingError::Missing),
            (libc::ENOSYS, filtered, RingError::Filtered),
            (libc::EPERM, disabled, RingError::Disabled { level: 2 }),
            (libc::EPERM, filtered, RingError::Filtered),
            (libc::EPERM, open, RingError::Forbidden),
            (libc::ENOMEM, open, RingError::MemoryLimit),
            (
                libc::EINVAL,
                open,
                RingError::Unsupported { feature: "IORING_SETUP_DEFER_TASKRUN", linux: "6.1" },
            ),
            (libc::EMFILE, open, RingError::Call { name: "io_uring_setup", errno: libc::EMFILE }),
        ];
        for (errno, guards, expected) in cases {
            assert_eq!(setup_error(&io::Error::from_raw_os_error(errno), &guards), expected);
        }
        let refused = io::Error::from_raw_os_error(libc::EPERM);
        let call = RingError::Call { name: "io_uring_enter", errno: libc::EPERM };
        assert_eq!(use_error("io_uring_enter", &refused, &filtered), RingError::Filtered);
        assert_eq!(use_error("io_uring_enter", &refused, &open), call);
    }

    #[test]
    fn this_machine_has_all_that_is_needed() {
        let ring = create().expect("the tests of this package need io_uring");
        assert!(ring.params().is_setup_single_issuer());
        assert_eq!(ring.params().cq_entries(), COMPLETION_ENTRIES);
        assert_eq!(check_background_executor(), Ok(()));
    }

    #[test]
    fn a_missing_operation_is_named() {
        let ring = create().expect("the tests of this package need io_uring");
        let missing = (254, "IORING_OP_OF_NO_KERNEL", "9.9");
        let expected = RingError::Unsupported { feature: missing.1, linux: missing.2 };
        assert_eq!(check_operations(&ring, &[REQUIRED_OPS[0], missing]), Err(expected));
    }
}
