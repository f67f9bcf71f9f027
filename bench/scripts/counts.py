#!/usr/bin/env python3
"""Counts what one replicated record costs its leader and a follower, and checks the counts against ci/ceilings.toml.

Three nodes run under callgrind, and get 200 records of 1 KiB in each second of a slowed clock, so that each is handled by itself even on a
busy machine. Needs valgrind, cc and ss.
"""

import re
import subprocess
import tomllib
from collections import Counter
from pathlib import Path

from brokers import RPC, argument_parser, bench, brokers, proc_value, result
from callgrind import SLOWDOWN, profiler

LOAD = f"run --rate {200 // SLOWDOWN} --replicas 3 --warm-up 0"
CEILINGS = Path(__file__).parents[2] / "ci/ceilings.toml"


def kernel_counts(pid: int) -> Counter[str]:
    """The shard's wake-ups, and the TCP segments with data that the node has sent to other nodes."""
    shard = next(task.name for task in Path(f"/proc/{pid}/task").iterdir() if (task / "comm").read_text().startswith("shard-"))
    line = ["ss", "--tcp", "--info", "--processes", "--oneline", "dport", ">", f":{RPC}", "and", "dport", "<=", f":{RPC + 3}"]
    sockets = subprocess.run(line, check=True, capture_output=True, text=True).stdout
    messages = sum(int(count) for count in re.findall(rf"pid={pid},.* data_segs_out:(\d+)", sockets))
    return Counter(wake_ups=proc_value(f"{pid}/task/{shard}/status", "voluntary_ctxt_switches"), messages=messages)


def main() -> None:
    options = argument_parser(__doc__).parse_args()
    with profiler() as callgrind, brokers(options, 3, "--shards 1", callgrind.wrapper) as cluster:
        result(bench(options, f"{LOAD} --duration 2 --target {cluster.target()}"))
        callgrind.start(cluster.pids)
        before = [kernel_counts(pid) for pid in cluster.pids]
        records = result(bench(options, f"{LOAD} --duration 50 --target {cluster.target()}"))["requests"]["acknowledged"]
        nodes = [kernel_counts(pid) - earlier for pid, earlier in zip(cluster.pids, before)]
        nodes = [kernel + profile for kernel, profile in zip(nodes, callgrind.stop(cluster.pids))]
    # The node in the middle is usually the controller, which also creates and deletes the topic.
    leader, _, follower = sorted(nodes, key=lambda counts: -counts["instructions"])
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
