#!/usr/bin/env python3
"""Measures five loads against their goals, as ratios to the bare echo in the same rounds. The first build also generates the load."""

import json
import subprocess
from argparse import Namespace
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

from brokers import NATIVE, Cluster, argument_parser, bench, brokers, result

ECHOES = ("leader-per-node echo", "bare durable echo")
# A shard's first WAL file is not reused, and the file after the current one is already prepared.
RECYCLED_FILES_MIN = 3
WARM_UP_RUNS_MAX = 60


@dataclass(frozen=True)
class Load:
    nodes: int
    flags: str
    figure: str
    goal: str


LOADS = [
    Load(1, "--producers 8 --partitions 8", "records_per_second", "at least 0.9"),
    Load(1, "--rate 500 --consumers 1 --partitions 1000", "end_to_end_p50_us", "at most 1.3"),
    Load(3, "--producers 8 --partitions 6", "records_per_second", "at least 0.85"),
    Load(3, "--rate 500 --partitions 6", "ack_p50_us", "at most 1.15"),
    Load(3, "--rate 5000 --consumers 1 --partitions 6", "end_to_end_p50_us", "at most 1.3"),
]


def recycled_files(options: Namespace, cluster: Cluster) -> int:
    """The fewest WAL files that any shard has recycled."""
    counts = []
    for node in range(1, len(cluster.pids) + 1):
        broker = f"127.0.0.1:{NATIVE + cluster.port_offset + node}"
        info = json.loads(subprocess.check_output([options.ringmain, "cluster", "info", "--broker", broker, "--format", "json"]))
        counts += [shard["counters"]["log_files_recycled_total"] for it in info["nodes"] for shard in it["shards"]]
    return min(counts)


def warm_up(options: Namespace, cluster: Cluster) -> None:
    """Writes until all shards reuse WAL files, as the echo reuses its file. The batches are too small to be linked as segments."""
    load = f"--producers 8 --partitions 8 --in-flight 32 --batch-records 4 --replicas {len(cluster.pids)} --duration 2 --warm-up 0"
    for _ in range(WARM_UP_RUNS_MAX):
        result(bench(options, f"run {load} --target {cluster.target()}"))
        if recycled_files(options, cluster) >= RECYCLED_FILES_MIN:
            return
    raise SystemExit("the warm-up has recycled too few WAL files")


def report(load: Load, comparison: Any) -> None:
    ratios = {(ratio["target"], ratio["to"]): ratio["figures"].get(load.figure) for ratio in comparison["ratios"]}
    values = {target["target"]: target["figures"].get(load.figure) for target in comparison["targets"]}
    echoes = [echo for echo in ECHOES if echo in values]
    print(f"\n--replicas {load.nodes} {load.flags}: goal {load.goal} x the {echoes[0]}")
    print(f"{load.figure:>32}" + "".join(f"{'x ' + echo:>26}" for echo in echoes))
    for name, value in values.items():
        line = f"  {name:20}" + (f"{value['median']:10.0f}" if value else "  too few samples")
        for ratio in (ratios.get((name, echo)) for echo in echoes):
            line += ("{median:.2f} ({lowest:.2f} to {highest:.2f})".format(**ratio) if ratio else "").rjust(26)
        refused = sum(slot["run"]["requests"]["refused"] for slot in comparison["slots"] if slot["run"]["target"]["name"] == name)
        print(line + f"  {refused} refused" if refused else line.rstrip(), flush=True)


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("before", nargs="?", help="an earlier build, whose brokers take part in the same rounds")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--short", action="store_true", help="measure for 1 s instead of 2.5 s, and the Kafka port only on one node")
    parser.add_argument("--no-pin", action="store_true", help="let the kernel place the shards of three nodes; the echo stays pinned")
    parser.add_argument("--nodes", type=int, choices=[1, 3], help="measure only the loads on so many nodes")
    options = parser.parse_args()
    builds = {"before-": options.before, "after-": options.ringmain} if options.before else {"": options.ringmain}
    timing = "--duration 1 --warm-up 0.2" if options.short else "--duration 2.5 --warm-up 0.5"
    for nodes, shards in (it for it in ((1, 2), (3, 1)) if options.nodes in (None, it[0])):
        common = f"--replicas {nodes} --leader-per-node --rounds {options.rounds} --warm-up-runs 0 {timing}"
        with ExitStack() as stack:
            for index, (prefix, build) in enumerate(builds.items()):
                started = brokers(Namespace(ringmain=build, dir=options.dir), nodes, f"--shards {shards}", port_offset=50 * index)
                cluster = stack.enter_context(started)
                if nodes > 1 and not options.no_pin:
                    cluster.pin()
                warm_up(options, cluster)
                common += f" --target {prefix}native={cluster.target()}"
                if nodes == 1 or not options.short:
                    common += f" --target {prefix}kafka-port={cluster.target(is_kafka=True)}"
            for load in (load for load in LOADS if load.nodes == nodes):
                report(load, result(bench(options, f"compare {load.flags} {common}")))


if __name__ == "__main__":
    main()
