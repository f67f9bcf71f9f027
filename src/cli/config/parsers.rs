//! Parses the values of settings, other than addresses, nodes and periods.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::time::Duration;

use ringmain_access::login::Demand;
use ringmain_access::permissions::{ANONYMOUS, ANY};
use ringmain_access::users::is_new_name;
use ringmain_buckets::Credentials;
use ringmain_commands::size::parse_size;
use ringmain_metadata::controller::PARTITIONS_MAX;
use ringmain_server::serve::{Driver, TraceSettings};
use rustix::thread::CpuSet;

/// Parses `off` or a number of microseconds.
pub(super) fn parse_spin(text: &str) -> Result<Duration, String> {
    /// With a higher value the core would never sleep.
    const MICROSECONDS_MAX: u64 = 1_000_000;
    if text == "off" {
        return Ok(Duration::ZERO);
    }
    match text.parse() {
        Ok(microseconds @ 0..=MICROSECONDS_MAX) => Ok(Duration::from_micros(microseconds)),
        _ => Err(format!("expected off, or microseconds up to {MICROSECONDS_MAX}")),
    }
}

/// Parses `off` or a rate per second.
pub(super) fn parse_rate(text: &str) -> Result<Option<NonZeroU32>, String> {
    /// Higher than any host can serve.
    const PER_SECOND_MAX: u32 = 10_000_000;
    if text == "off" {
        return Ok(None);
    }
    match text.parse() {
        Ok(rate @ 1..=PER_SECOND_MAX) => Ok(NonZeroU32::new(rate)),
        _ => Err(format!("expected off, or a number from 1 to {PER_SECOND_MAX}")),
    }
}

/// Returns `None` for `auto` and parses any other value with `parse`.
pub(in crate::cli) fn parse_auto<T>(
    text: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Option<T>, String> {
    match text {
        "auto" => Ok(None),
        _ => parse(text).map(Some).map_err(|problem| format!("{problem}, or auto")),
    }
}

/// Parses the name of an IO driver.
pub(in crate::cli) fn parse_driver(text: &str) -> Result<Driver, String> {
    let known = [Driver::Uring, Driver::Epoll].into_iter().find(|driver| driver.to_string() == text);
    known.ok_or_else(|| "expected uring or epoll".to_owned())
}

/// Parses the authentication mode. `auto` and `choose` demand none beyond that of the data.
pub(super) fn parse_demand(text: &str) -> Result<Demand, String> {
    match text {
        "off" | "auto" | "choose" => Ok(Demand::Off),
        "optional" => Ok(Demand::Optional),
        "required" => Ok(Demand::Required),
        _ => Err("expected off, optional or required".to_owned()),
    }
}

/// Parses a number of shards.
pub(super) fn parse_shards(text: &str) -> Result<u16, String> {
    match text.parse() {
        Ok(shards @ 1..=1024) => Ok(shards),
        _ => Err("expected a number from 1 to 1024".to_owned()),
    }
}

/// Parses a number of partitions.
pub(super) fn parse_partitions(text: &str) -> Result<u32, String> {
    match text.parse() {
        Ok(partitions @ 1..=PARTITIONS_MAX) => Ok(partitions),
        _ => Err(format!("expected a number from 1 to {PARTITIONS_MAX}")),
    }
}

/// Parses a number of group members.
pub(super) fn parse_members(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(members @ 1..=1_000_000) => Ok(members),
        _ => Err("expected a number from 1 to 1000000".to_owned()),
    }
}

/// Parses the number of commit groups in flight.
pub(super) fn parse_groups_in_flight(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(groups @ 1..=64) => Ok(groups),
        _ => Err("expected a number from 1 to 64".to_owned()),
    }
}

/// Parses the size of a commit group, which must be a whole number of blocks.
pub(super) fn parse_group_size(text: &str) -> Result<usize, String> {
    match parse_size(text)? {
        bytes if bytes % 4096 == 0 && (64 << 10..=1 << 20).contains(&bytes) => Ok(bytes as usize),
        _ => Err("expected 64KiB to 1MiB, a multiple of 4KiB".to_owned()),
    }
}

/// Parses `true` or `false`.
pub(super) fn parse_bool(text: &str) -> Result<bool, String> {
    text.parse().map_err(|_| "expected true or false".to_owned())
}

/// Parses the TLS mode. Returns `true` if TLS is required.
pub(super) fn parse_tls(text: &str) -> Result<bool, String> {
    match text {
        "optional" => Ok(false),
        "required" => Ok(true),
        _ => Err("expected optional or required".to_owned()),
    }
}

/// Parses a path. Rejects one that contains U+FFFD, because lossy UTF-8 conversion has altered it.
pub(in crate::cli) fn parse_path(text: &str) -> Result<PathBuf, String> {
    match text {
        "" => Err("expected a path, as in /var/lib/ringmain".to_owned()),
        text if text.contains(char::REPLACEMENT_CHARACTER) => Err("expected a path in UTF-8".to_owned()),
        text => Ok(PathBuf::from(text)),
    }
}

/// Parses an optional path.
pub(super) fn parse_file(text: &str) -> Result<Option<PathBuf>, String> {
    parse_optional(text, parse_path)
}

/// Accepts any text, and returns `None` if it is empty.
pub(super) fn parse_text(text: &str) -> Result<Option<String>, String> {
    parse_name(text, |_| Ok(()))
}

/// Parses an optional name that passes `check`.
pub(super) fn parse_name(
    text: &str,
    check: fn(&str) -> Result<(), String>,
) -> Result<Option<String>, String> {
    parse_optional(text, |text| check(text).map(|()| text.to_owned()))
}

/// Returns `None` for empty text and parses any other with `parse`.
pub(super) fn parse_optional<T>(
    text: &str,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<Option<T>, String> {
    (!text.is_empty()).then(|| parse(text)).transpose()
}

/// Splits a list of names at its commas.
pub(super) fn parse_names(text: &str) -> Result<Vec<String>, String> {
    Ok(text.split(',').map(str::trim).filter(|name| !name.is_empty()).map(str::to_owned).collect())
}

/// Checks that a user can have this name.
pub(super) fn check_user(name: &str) -> Result<(), String> {
    if is_new_name(name) && ![ANY, ANONYMOUS].contains(&name) {
        Ok(())
    } else {
        Err("that name is reserved, too long, a pattern or a list, or has invisible characters".to_owned())
    }
}

/// Keeps credentials out of `config print`. `serve` and `config lint` validate the rest of the URL.
pub(super) fn check_tier_url(text: &str) -> Result<(), String> {
    if text.contains('?') || text.contains('@') && !text.starts_with("file://") {
        return Err("expected s3://bucket/prefix without a user or query; keys go in environment variables"
            .to_owned());
    }
    Ok(())
}

/// Parses the source of credentials.
pub(super) fn parse_credentials(text: &str) -> Result<Credentials, String> {
    text.parse()
        .map_err(|_| "expected a source of credentials: keys, instance, container or web-identity".to_owned())
}

/// Parses a rate in spans per second.
pub(super) fn parse_span_rate(text: &str) -> Result<u32, String> {
    TraceSettings::check_rate(text.parse().unwrap_or(0))
}

/// Parses a list of cores as `taskset --cpu-list` takes it.
pub(in crate::cli) fn parse_cores(text: &str) -> Result<BTreeSet<usize>, String> {
    let mut cores = BTreeSet::new();
    for range in text.split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        match (first.trim().parse::<usize>(), last.trim().parse()) {
            (Ok(first), Ok(last)) if first <= last && last < CpuSet::MAX_CPU => cores.extend(first..=last),
            _ => {
                return Err(format!(
                    "expected cores below {} and ranges of them, as in 0-3,8",
                    CpuSet::MAX_CPU
                ));
            }
        }
    }
    Ok(cores)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_are_numbers_and_ranges() {
        assert_eq!(parse_cores("8,0-2, 2"), Ok([0, 1, 2, 8].into()));
        for wrong in ["", "3-1", "1-", "-1", "a", "0,,1", "0-99999999"] {
            assert!(parse_cores(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn spin_is_off_or_microseconds() {
        assert_eq!(parse_spin("off"), Ok(Duration::ZERO));
        assert_eq!(parse_spin("250"), Ok(Duration::from_micros(250)));
        assert!(parse_spin("-1").is_err() && parse_spin("on").is_err() && parse_spin("1000001").is_err());
    }

    #[test]
    fn a_path_that_is_no_text_is_refused() {
        assert_eq!(parse_path("/srv/gr\u{fc}n"), Ok(PathBuf::from("/srv/gr\u{fc}n")));
        assert!(parse_path("").is_err() && parse_path("/srv/gr\u{fffd}n").is_err());
    }
}
