#!/usr/bin/env python3
"""Counts what one replicated record costs its leader and a follower, and checks the counts against ci/ceilings.toml.

Three nodes run under callgrind, and get records of 1 KiB so slowly that each is handled by itself. Needs valgrind and ss.
"""

import re
import subprocess
import tempfile
import tomllib
from collections import Counter
from pathlib import Path

from brokers import RPC, argument_parser, bench, brokers, proc_value, result

LOAD = "run --rate 200 --replicas 3 --warm-up 0"
# The C functions whose calls are counted. A shard calls `syscall` only to enter its ring.
CALLS = {"malloc": "allocations", "calloc": "allocations", "realloc": "allocations", "syscall": "enters"}
CEILINGS = Path(__file__).parents[2] / "ci/ceilings.toml"


def kernel_counts(pid: int) -> Counter[str]:
    """The shard's wake-ups, and the TCP segments with data that the node has sent to other nodes."""
    shard = next(task.name for task in Path(f"/proc/{pid}/task").iterdir() if (task / "comm").read_text().startswith("shard-"))
    line = ["ss", "--tcp", "--info", "--processes", "--oneline", "dport", ">", f":{RPC}", "and", "dport", "<=", f":{RPC + 3}"]
    sockets = subprocess.run(line, check=True, capture_output=True, text=True).stdout
    messages = sum(int(count) for count in re.findall(rf"pid={pid},.* data_segs_out:(\d+)", sockets))
    return Counter(wake_ups=proc_value(f"{pid}/task/{shard}/status", "voluntary_ctxt_switches"), messages=messages)


def profile_counts(profile: Path) -> Counter[str]:
    """The instructions and calls in a profile that callgrind wrote without name compression."""
    text = profile.read_text()
    counts = Counter(instructions=int(re.findall(r"^totals: (\d+)", text, re.MULTILINE)[0]))
    for name, calls in re.findall(r"^cfn=(\w+)\ncalls=(\d+)", text, re.MULTILINE):
        if name in CALLS:
            counts[CALLS[name]] += int(calls)
    return counts


def control(flag: str, pids: list[int]) -> None:
    subprocess.run(["callgrind_control", flag, *map(str, pids)], check=True, capture_output=True)


def main() -> None:
    options = argument_parser(__doc__).parse_args()
    with tempfile.TemporaryDirectory() as profiles:
        callgrind = ["valgrind", "--quiet", "--tool=callgrind", "--compress-strings=no", f"--callgrind-out-file={profiles}/%p"]
        with brokers(options, 3, "--shards 1", callgrind) as cluster:
            result(bench(options, f"{LOAD} --duration 3 --target {cluster.target()}"))
            control("--zero", cluster.pids)
            before = [kernel_counts(pid) for pid in cluster.pids]
            records = result(bench(options, f"{LOAD} --duration 10 --target {cluster.target()}"))["requests"]["acknowledged"]
            nodes = [kernel_counts(pid) - earlier for pid, earlier in zip(cluster.pids, before)]
            control("--dump", cluster.pids)
            nodes = [counts + profile_counts(Path(f"{profiles}/{pid}.1")) for pid, counts in zip(cluster.pids, nodes)]
    leader, follower, _ = sorted(nodes, key=lambda counts: -counts["instructions"])
    measured = {"leader": leader, "follower": follower}
    is_exceeded = False
    for role, ceilings in tomllib.loads(CEILINGS.read_text())["replicated"].items():
        for name, ceiling in ceilings.items():
            count = measured[role][name] / records
            # Zero means that the count does not work with this build.
            is_within = 0 < count <= ceiling
            is_exceeded |= not is_within
            print(f"{role:9} {name:13} {count:9.1f} of {ceiling:7}{'' if is_within else '  FAILED'}")
    raise SystemExit(is_exceeded)


if __name__ == "__main__":
    main()
