//! Host programs that tests need. A CI server installs the missing ones; elsewhere, the tests report what they skip.

use std::env;
use std::path::Path;

/// Each program and the Debian package that provides it.
const PROGRAMS: &[(&str, &str)] = &[
    ("ip", "iproute2"),
    ("nft", "nftables"),
    ("mkfs.ext4", "e2fsprogs"),
    ("mkfs.xfs", "xfsprogs"),
    ("mkfs.btrfs", "btrfs-progs"),
];

/// The command line that installs what is missing.
pub(crate) fn installation() -> Vec<String> {
    let folders: Vec<_> = env::split_paths(&env::var_os("PATH").unwrap_or_default()).collect();
    let packages = missing(|program| folders.iter().any(|folder| folder.join(program).exists()));
    let script = if packages.is_empty() {
        "true".to_owned()
    } else {
        let packages = packages.join(" ");
        format!("apt-get --quiet update && apt-get --quiet --yes --no-install-recommends install {packages}")
    };
    vec!["DEBIAN_FRONTEND=noninteractive".to_owned(), "sh".to_owned(), "-c".to_owned(), script]
}

fn missing(is_there: impl Fn(&Path) -> bool) -> Vec<&'static str> {
    let programs = PROGRAMS.iter().filter(|(program, _)| !is_there(Path::new(program)));
    programs.map(|&(_, package)| package).collect()
}

#[test]
fn only_what_is_missing_is_installed() {
    assert_eq!(missing(|_| true), Vec::<&str>::new());
    assert_eq!(missing(|program| program != Path::new("nft")), ["nftables"]);
}
