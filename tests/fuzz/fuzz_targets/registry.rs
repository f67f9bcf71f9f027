//! Passes libFuzzer's inputs to the target named in the environment, both unchanged and with corrected checksums.

#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ringmain_test_programs::fuzz::Target;
use ringmain_test_programs::fuzz::registry::find;

/// The variable that names the target.
const FUZZ_TARGET_VARIABLE: &str = "FUZZ_TARGET";

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = std::env::var(FUZZ_TARGET_VARIABLE).unwrap_or_default();
    find(&name).unwrap_or_else(|| panic!("{FUZZ_TARGET_VARIABLE}={name:?} names no target: see cargo fuzzing --list"))
});

fuzz_target!(|input: &[u8]| {
    (TARGET.run)(input);
    if let Some(seal) = TARGET.seal {
        let mut sealed = input.to_vec();
        seal(&mut sealed);
        (TARGET.run)(&sealed);
    }
});
