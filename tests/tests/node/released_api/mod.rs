//! A program written against release 0.3.0 (`a86e5452`), which has to compile against every later one. It names every public path, matches
//! every exhaustive enum without a wildcard, builds every exhaustive struct, and calls the functions with the released types.
//!
//! Lines are only ever added. `_` stands for a type of an internal crate, which programs cannot name.
#![expect(elided_lifetimes_in_paths, reason = "the macros name types by their paths alone")]

use core::error::Error;
use core::fmt::{Debug, Display};
use core::hash::Hash;
use core::ops::Range;
use core::panic::{RefUnwindSafe, UnwindSafe};
use core::str::FromStr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ffi::OsString;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;

use ringmain::access::{certificates, login, permissions, plain, quotas, scram, users};
use ringmain::boot::{self, directory, disk, verify};
use ringmain::host::{self, connection, mail};
use ringmain::metadata::{catalog, config, controller, layout, level, placement};
use ringmain::{cli, groups, kafka, peer, serve, tls, transactions};
use ringmain_client::{self as client, blocking, core as client_core, driver, protocol};
use ringmain_shard::effect::Effects;
use ringmain_testing as testing;

/// Stands for a value of any type, in code that is compiled and never run.
fn any<T>() -> T {
    unreachable!("the program is only compiled")
}

/// A `closed` enum has exactly these variants and fields. An `open` one is `#[non_exhaustive]`, and has at least these variants.
macro_rules! enums {
    ($($kind:ident $($path:ident)::+ { $($variant:ident $({ $($field:tt: $type:ty),* })?),* })*) => {
        $(const _: fn() = || {
            use $($path)::+ as This;
            $(let _ = This::$variant { $($($field: any::<$type>()),*)? };)*
            enums!(@$kind $($variant)*);
        };)*
    };
    (@closed $($variant:ident)*) => {
        match any::<This>() {
            $(This::$variant { .. } => {})*
        }
    };
    (@open $($variant:ident)*) => {};
}

/// A `closed` struct has exactly these fields. An `open` one cannot be built by programs, and has at least these.
macro_rules! structs {
    ($($kind:ident $($path:ident)::+ { $($field:tt: $type:ty),* })*) => {
        $(const _: fn() = || {
            use $($path)::+ as This;
            structs!(@$kind $($field: $type),*);
        };)*
    };
    (@closed $($field:tt: $type:ty),*) => {
        let _ = This { $($field: any::<$type>()),* };
    };
    (@open $($field:tt: $type:ty),*) => {
        $(let _: &$type = &any::<&This>().$field;)*
    };
}

/// Each type implements the traits before it.
macro_rules! traits {
    ($([$($bounds:tt)*] for $($type:ty),*;)*) => {
        $(const _: fn() = || {
            const fn check<T: $($bounds)*>() {}
            $(check::<$type>();)*
        };)*
    };
}

/// Each function takes and returns these types, and each constant has this one.
macro_rules! items {
    ($($($word:ident)+ $(:: $rest:ident)+ $(($($argument:ty),*) $(-> $output:ty)?)? $(: $type:ty)?;)*) => {
        const _: fn() = || {
            $(items!(@[$($word)+ $(:: $rest)+] $(($($argument),*) $($output)?)? $(: $type)?);)*
        };
    };
    (@[const $path:path]: $type:ty) => {
        let _: $type = $path;
    };
    (@[async fn $path:path] ($($argument:ty),*) $($output:ty)?) => {
        let _future = async { let _output $(: $output)? = $path($(any::<$argument>()),*).await; };
    };
    (@[fn $path:path] ($($argument:ty),*) $($output:ty)?) => {
        let _output $(: $output)? = $path($(any::<$argument>()),*);
    };
}

mod broker_functions;
mod broker_types;
mod client_functions;
mod client_types;
mod paths;
