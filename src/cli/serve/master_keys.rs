//! Reads the keys for encrypted topics.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ringmain_commands::failure::Failure;
use ringmain_shard::encryption::MasterKeys;
use ringmain_wire::text::decode_lossy;

use crate::cli::config::{Values, keys};

/// Returns the configured keys. There are none without the setting.
pub(super) fn of(values: &Values) -> Result<MasterKeys, Failure> {
    let Some(path) = values.text(keys::MASTER_KEY_FILE.name) else { return Ok(MasterKeys::default()) };
    let wrong = |problem: String| {
        Failure::usage(format!("{} {path}: {problem}", values.spoken(keys::MASTER_KEY_FILE.name)))
    };
    let bytes = fs::read(path).map_err(|error| wrong(error.to_string()))?;
    let keys = parse(&decode_lossy(&bytes)).map_err(|problem| {
        wrong(problem).hint("each line is a key as `openssl rand -base64 32` prints it")
    })?;
    if fs::metadata(path).is_ok_and(|about| about.permissions().mode() & 0o004 != 0) {
        tracing::warn!("{path}: every user of this host may read that secret; chmod o-r {path}");
    }
    Ok(MasterKeys::new(&keys))
}

fn parse(text: &str) -> Result<Vec<[u8; 32]>, String> {
    let lines =
        (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    let key = |(number, line): (u32, &str)| {
        let key = STANDARD.decode(line).ok().and_then(|key| key.try_into().ok());
        key.ok_or_else(|| format!("line {number} is not 32 bytes in base64"))
    };
    let keys: Vec<_> = lines.map(key).collect::<Result<_, _>>()?;
    if keys.is_empty() { Err("it has no key".to_owned()) } else { Ok(keys) }
}

#[test]
fn a_key_has_32_bytes_and_errors_do_not_show_it() {
    let [old, new] = [1, 2].map(|byte| STANDARD.encode([byte; 32]));
    assert_eq!(parse(&format!("# 2027\r\n{new} \r\n\r\n{old}")), Ok(vec![[2; 32], [1; 32]]));
    assert_eq!(parse(&format!("{new}\n{}", &old[4..])).unwrap_err(), "line 2 is not 32 bytes in base64");
    assert!(parse("# none\n").is_err());
}
