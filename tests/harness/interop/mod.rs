//! Installs and runs third-party programs, whose sources and pinned versions are in `tests/interop/`.

pub mod error;
pub mod install;
pub mod process;
mod provider;

pub use self::install::axe;
pub use self::provider::IdentityProvider;
