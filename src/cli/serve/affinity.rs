//! Restricts `ringmain serve` to the cores of `node.cores`.

use ringmain_commands::failure::Failure;
use ringmain_shard::ring::allowed_cores;
use rustix::thread::{CpuSet, sched_setaffinity};

use crate::cli::config::{Values, keys};

/// Restricts the calling thread, and so all that it starts.
///
/// # Errors
/// Returns an error if the process may not run on one of the cores.
pub(super) fn restrict(values: &Values) -> Result<(), Failure> {
    let Some(text) = values.text(keys::CORES.name) else { return Ok(()) };
    let (spoken, allowed, mut set) = (values.spoken(keys::CORES.name), allowed_cores(), CpuSet::new());
    for core in values.get(keys::CORES)?.unwrap_or_default() {
        if !allowed.contains(&core) {
            return Err(Failure::usage(format!("{spoken} {text}: this process may not run on core {core}"))
                .hint(format!("choose among {allowed:?}")));
        }
        set.set(core);
    }
    sched_setaffinity(None, &set)
        .map_err(|error| Failure::failed("environment", format!("{spoken} {text}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_keeps_to_its_cores_and_refuses_others() {
        let restrict_to = |core: usize| {
            let flags = [(keys::CORES.name, core.to_string())].into();
            restrict(&Values::resolve(&flags, std::iter::empty(), None).unwrap())
        };
        // The affinity is that of a thread, which must not be one that runs other tests.
        let thread = std::thread::spawn(move || {
            let core = allowed_cores()[0];
            assert_eq!((restrict_to(core), allowed_cores()), (Ok(()), vec![core]));
            assert!(restrict_to(core + 1).unwrap_err().text().contains("may not run on core"));
        });
        thread.join().unwrap();
    }
}
