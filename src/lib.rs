//! The command line of the `ringmain` program. It is a library so that test programs can run it in their own process.
//!
//! The crates under `src/` are internal. Applications use `ringmain-client` and `ringmain-testing`.

pub mod cli;
