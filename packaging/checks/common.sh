# shellcheck shell=bash
# Sourced by each check. Restarts it as root in its own network, mount, PID and cgroup namespaces, so that it reaches no other server and
# leaves no process or mount behind, and changes to an empty directory.
set -euo pipefail
checks=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
root=$(realpath "$checks/../..")
target=$(realpath --canonicalize-missing "${CARGO_TARGET_DIR:-$root/target}")
packages=$target/packages
work=$target/package-checks/$(basename "$0")

# Prints the path of the one file in target/packages/ that matches a pattern.
package() {
    compgen -G "$packages/$1" || fail "there is no $packages/$1; run cargo packages"
}

fail() {
    echo "FAILED: $*" >&2
    exit 1
}

# expect WHAT EXPECTED ACTUAL
expect() {
    [ "$2" = "$3" ] || fail "$1: expected '$2', got '$3'"
    echo "ok: $1"
}

if [ "$(id -u)" != 0 ]; then
    if [ "${CI:-}" = true ]; then
        exec sudo --non-interactive env "CARGO_TARGET_DIR=$target" "$0"
    fi
    echo "SKIPPED $(basename "$0"): needs root"
    exit 0
fi
if [ $$ != 1 ]; then
    rm -rf "$work"
    mkdir -p "$work"
    # A check may define this function for what needs the network.
    if declare -F download >/dev/null; then download; fi
    # systemd and runc create cgroups. They get a subtree of this process's, so that its limits still apply.
    cgroup=$(findmnt --types cgroup2 --first-only --noheadings --output TARGET)$(sed -n 's/^0:://p' /proc/self/cgroup)/ringmain-check-$$
    mkdir "$cgroup"
    trap 'find "$cgroup" -depth -type d -delete' EXIT
    (
        echo "$BASHPID" >"$cgroup/cgroup.procs"
        exec unshare --net --mount --pid --cgroup --fork --kill-child --mount-proc "$0"
    )
    exit
fi
ip link set lo up
mount -t cgroup2 cgroup2 /sys/fs/cgroup
# Container tools keep their state in /run.
mount -t tmpfs tmpfs /run
cd "$work"
