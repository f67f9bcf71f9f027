//! The `ringmain` program: see [`ringmain::cli`].

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    use_built_in_resolvers();
    ringmain::cli::run(std::env::args_os())
}

/// Resolves host names with `/etc/hosts` and DNS only. A static glibc would otherwise load the modules that the host's `nsswitch.conf` names,
/// which are built for another glibc and can crash the process.
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
#[expect(unsafe_code, reason = "no crate wraps this function of <nss.h>")]
fn use_built_in_resolvers() {
    use std::ffi::{c_char, c_int};

    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    }
    // SAFETY: both arguments are static C strings, and no other thread exists yet.
    let status = unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    assert_eq!(status, 0, "glibc has these two services built in");
}
