//! Reports that the broker is ready: on stdout, and to systemd.

use std::io::{self, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Instant;

use super::{Addresses, DriverChoice, Setup, now};

pub(super) fn announce(setup: &Setup, addresses: Addresses, driver: &DriverChoice, started: Instant) {
    let shards = setup.shards;
    let Addresses { node: id, native, rpc, kafka, kafka_tls, http, schema_registry } = addresses;
    let DriverChoice { driver, reason } = driver;
    let further = [
        ("kafka", kafka),
        ("kafka_tls", kafka_tls),
        ("http", http),
        ("rpc", rpc),
        ("schema_registry", schema_registry),
    ];
    let elapsed_ms = now().duration_since(started).as_millis();
    let line = if setup.json {
        let mut line = serde_json::json!({
            "event": "ready",
            "node": id.get(),
            "shards": shards,
            "native": native.to_string(),
            "driver": driver.to_string(),
            "driver_reason": reason,
            "elapsed_ms": u64::try_from(elapsed_ms).unwrap_or(u64::MAX),
        });
        for (name, address) in further {
            if let Some(address) = address {
                line[name] = address.to_string().into();
            }
        }
        line.to_string()
    } else {
        let further = further.into_iter().filter_map(|(name, address)| Some(format!(" {name}={}", address?)));
        let further: String = further.collect();
        let why = reason.as_ref().map_or(String::new(), |reason| format!(", without io_uring: {reason}"));
        format!(
            "ready node={id} shards={shards} native={native}{further} driver={driver} in {elapsed_ms} ms{why}"
        )
    };
    // The broker keeps serving even if stdout is closed.
    let _ = writeln!(io::stdout(), "{line}");
}

/// Tells the service manager that the broker is ready, if it runs as a unit with `Type=notify`. See sd_notify(3).
pub(super) fn notify_service_manager() {
    let Some(socket) = std::env::var_os("NOTIFY_SOCKET") else { return };
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name),
        None => SocketAddr::from_pathname(&socket),
    };
    if let Err(error) =
        address.and_then(|address| UnixDatagram::unbound()?.send_to_addr(b"READY=1", &address))
    {
        tracing::warn!("the service manager was not notified at {}: {error}", socket.display());
    }
}
