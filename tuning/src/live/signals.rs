//! The signal dispositions that this process has inherited.

/// Returns whether this process ignores SIGHUP, as under nohup(1), and so should outlive its terminal.
pub fn ignores_hang_up() -> bool {
    is_hang_up_ignored(&std::fs::read_to_string("/proc/self/status").unwrap_or_default())
}

/// Returns whether SIGHUP is ignored according to `status` from proc(5), where signal 1 is the mask's lowest bit.
fn is_hang_up_ignored(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nohup_is_reported_by_the_signals_that_are_ignored() {
        assert!(is_hang_up_ignored("SigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n"));
        assert!(!is_hang_up_ignored("SigBlk:\t0000000000000001\nSigIgn:\t0000000000001000\n"));
    }
}
