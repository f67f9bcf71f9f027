#!/usr/bin/env python3
"""Counts what one replicated record costs its leader and a follower, and checks the counts against ci/ceilings.toml.

Three nodes run under callgrind, and get 200 records of 1 KiB in each second of a slowed clock, so that each is handled by itself even on a
busy machine. The counts leave out what an idle node does in the same time, and `memset`, which pads commit groups
and which callgrind counts for each byte. Needs valgrind, cc and ss.
"""

import argparse
import re
import shutil
import subprocess
import time
import tomllib
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from brokers import NATIVE, RPC, argument_parser, bench, brokers, free_port_offset, proc_value, result, shards
from callgrind import SLOWDOWN, profiler

LOAD = f"run --rate {200 // SLOWDOWN} --replicas 3 --warm-up 0"
CEILINGS = Path(__file__).parents[2] / "ci/ceilings.toml"
ROLES = ("leader", "follower")
RATIO_MIN = 0.97


def kernel_counts(pid: int, rpc: int) -> Counter[str]:
    """The shard's wake-ups, and the TCP segments with data that the node has sent to or from the three ports after `rpc`."""
    line = ["ss", "--tcp", "--info", "--processes", "--oneline", " or ".join(f"( {end} > :{rpc} and {end} <= :{rpc + 3} )" for end in ("dport", "sport"))]
    sockets = subprocess.run(line, check=True, capture_output=True, text=True).stdout
    messages = sum(int(count) for count in re.findall(rf"pid={pid},.* data_segs_out:(\d+)", sockets))
    return Counter(wake_ups=proc_value(f"{pid}/task/{shards(pid)[0]}/status", "voluntary_ctxt_switches"), messages=messages)


def measure(options: argparse.Namespace, case: str) -> dict[str, dict[str, float]]:
    """Returns the counts per record of each role."""
    offset = free_port_offset()
    with profiler() as callgrind, brokers(options, 3, "--shards 1 --memory 256MiB", callgrind.wrapper, offset) as cluster:

        def count(action: Callable[[], object]) -> tuple[list[Counter[str]], float]:
            callgrind.start(cluster.pids)
            began, before = time.monotonic(), [kernel_counts(pid, RPC + offset) for pid in cluster.pids]
            action()
            nodes = [kernel_counts(pid, RPC + offset) - earlier for pid, earlier in zip(cluster.pids, before)]
            return [kernel + profile for kernel, profile in zip(nodes, callgrind.stop(cluster.pids))], time.monotonic() - began

        if case == "idle_partitions":
            create = f"topic create idle --partitions 1000 --replication-factor 3 --broker 127.0.0.1:{NATIVE + offset + 1}"
            subprocess.run([options.ringmain, *create.split()], check=True, stdout=subprocess.DEVNULL)
        load = f"{LOAD} --target {cluster.target(case == 'kafka')} --consumers {int(case == 'consumer')}"
        # In the shards' time, their connections switch after a second, and new replicas become idle after two.
        result(bench(options, f"{load} --duration {SLOWDOWN * (3 if case == 'idle_partitions' else 1)}"))
        # The topic of the warm-up is still being deleted.
        time.sleep(5)
        results = []
        busy, seconds = count(lambda: results.append(result(bench(options, f"{load} --duration {options.seconds}"))))
        # So is that of the load. Idle work is counted last, because what new partitions leave to do would be subtracted.
        time.sleep(5)
        idle, idle_seconds = count(lambda: time.sleep(options.seconds))
    for counts, background in zip(busy, idle):
        counts.subtract({name: round(total * seconds / idle_seconds) for name, total in background.items()})
        counts["instructions"] -= counts["memset"]
    # The node in the middle is usually the controller, which also creates and deletes the topic.
    leader, _, follower = sorted(busy, key=lambda counts: -counts["instructions"])
    records = results[0]["requests"]["acknowledged"]
    return {role: {name: total / records for name, total in counts.items()} for role, counts in zip(ROLES, (leader, follower))}


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--profile", choices=["release", "suite"], default="release", help="the Cargo profile of the build")
    parser.add_argument("--seconds", type=int, default=50, help="how long each case sends records")
    options = parser.parse_args()
    if not shutil.which("valgrind"):
        print("SKIPPED counts: valgrind is not installed")
        return
    is_exceeded, native = False, {}
    for case, roles in tomllib.loads(CEILINGS.read_text())[options.profile].items():
        measured = measure(options, case)
        native = native or measured
        for role, ceilings in roles.items():
            counts, base = measured[role], native[role]["instructions"]
            counts |= {"ratio": counts["instructions"] / base, "added": counts["instructions"] - base}
            for name, ceiling in ceilings.items():
                # Zero means that the count does not work with this build. No case costs less than the first, unless too much was subtracted.
                is_within = (RATIO_MIN if name == "ratio" else 0) < counts.get(name, 0) <= ceiling
                is_exceeded |= not is_within
                print(f"{case:16} {role:9} {name:13} {counts.get(name, 0):9.2f} of {ceiling:7}{'' if is_within else '  FAILED'}", flush=True)
    raise SystemExit(is_exceeded)


if __name__ == "__main__":
    main()
