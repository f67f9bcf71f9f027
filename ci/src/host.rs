//! Host programs that tests need. A CI server installs the missing ones; elsewhere, the tests report what they skip.

use std::env;
use std::path::Path;

/// Each program and the Debian package that provides it.
pub(crate) type Programs = &'static [(&'static str, &'static str)];

/// What every run needs.
pub(crate) const PROGRAMS: Programs = &[
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("mkfs.ext4", "e2fsprogs"),
    ("mkfs.xfs", "xfsprogs"),
    ("mkfs.btrfs", "btrfs-progs"),
    ("valgrind", "valgrind"),
];

/// What the tests of the console need.
pub(crate) const BROWSER: Programs = &[("chromium", "chromium")];

/// What building and checking the packages needs. An absolute path stands for a package without a program.
pub(crate) const PACKAGING: Programs = &[
    ("aarch64-linux-gnu-gcc", "gcc-aarch64-linux-gnu"),
    ("/usr/aarch64-linux-gnu/lib/libc.a", "libc6-dev-arm64-cross"),
    ("/usr/share/ca-certificates/mozilla", "ca-certificates"),
    ("qemu-aarch64", "qemu-user"),
    ("debootstrap", "debootstrap"),
    ("/usr/share/keyrings/debian-archive-keyring.gpg", "debian-archive-keyring"),
    ("lintian", "lintian"),
    ("systemd-nspawn", "systemd-container"),
    ("skopeo", "skopeo"),
    ("umoci", "umoci"),
    ("buildah", "buildah"),
    ("podman", "podman"),
    ("runc", "runc"),
    ("kcat", "kcat"),
    ("dnsmasq", "dnsmasq-base"),
    ("jq", "jq"),
];

/// The command line that installs what is missing.
pub(crate) fn installation(programs: Programs) -> Vec<String> {
    let folders: Vec<_> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    let packages = missing(programs, |program| folders.iter().any(|folder| folder.join(program).exists()));
    let script = if packages.is_empty() {
        "true".to_owned()
    } else {
        let packages = packages.join(" ");
        format!("apt-get --quiet update && apt-get --quiet --yes --no-install-recommends install {packages}")
    };
    vec!["DEBIAN_FRONTEND=noninteractive".to_owned(), "sh".to_owned(), "-c".to_owned(), script]
}

fn missing(programs: Programs, is_there: impl Fn(&Path) -> bool) -> Vec<&'static str> {
    let programs = programs.iter().filter(|(program, _)| !is_there(Path::new(program)));
    programs.map(|&(_, package)| package).collect()
}

#[test]
fn only_what_is_missing_is_installed() {
    assert_eq!(missing(PROGRAMS, |_| true), Vec::<&str>::new());
    assert_eq!(missing(PROGRAMS, |program| program != Path::new("nft")), ["nftables"]);
}
