#!/usr/bin/env python3
"""Measures a bulk load into one partition beside small writes to another topic; see docs/benchmarks.md.

Each round starts brokers on new directories, once for each value of --hot-share, and prints a line. Medians follow at the end.
"""

import argparse
import os
import statistics
import subprocess

from brokers import Cluster, argument_parser, bench, brokers, result

# The flags of `ringmain bench run`, and whether the load uses the Kafka port.
LOADS = {
    "single": ("--producers 32 --in-flight 64 --record-bytes 200", False),
    "32KiB": ("--producers 8 --saturate --batch-records 32", False),
    "500KiB": ("--producers 8 --in-flight 5 --batch-records 500", True),
}
SMALL = "--rate 1000 --record-bytes 200"


def on_cores(cores: str | None) -> list[str]:
    return ["taskset", "--cpu-list", cores] if cores else []


def start(options: argparse.Namespace, cluster: Cluster, flags: str, is_kafka: bool, warm_up: float) -> "subprocess.Popen[bytes]":
    # The small writes' generator shares cores with the rest, and must not measure its own wait for one.
    priority = ["chrt", "--fifo", "10"] if flags.startswith(SMALL) and os.geteuid() == 0 else []
    flags += f" --target {cluster.target(is_kafka)} --replicas {options.nodes} --warm-up {warm_up} --duration {options.seconds}"
    return bench(options, f"run {flags}", [*on_cores(options.client_cores), *priority])


def measure(options: argparse.Namespace, load: str, hot_share: str) -> tuple[float, float, float]:
    """The small writes' p99 in ms, idle and beside the bulk load, and that load's MB/s."""
    small = f"{SMALL} --partitions {options.nodes * options.shards}"
    flags = f"--shards {options.shards} --hot-share {hot_share}"
    with brokers(options, options.nodes, flags, on_cores(options.broker_cores)) as cluster:
        idle = result(start(options, cluster, small, False, 0.5))
        beside = start(options, cluster, small, False, 2)
        bulk = start(options, cluster, *LOADS[load], 2)
        loaded, rate = result(beside), result(bulk)["produced"]["megabytes_per_second"]
    return idle["send_to_ack"]["p99_us"] / 1000, loaded["send_to_ack"]["p99_us"] / 1000, rate


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--shards", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=4)
    parser.add_argument("--loads", nargs="+", choices=LOADS, default=list(LOADS))
    parser.add_argument("--hot-share", nargs="+", default=["auto", "100"])
    parser.add_argument("--broker-cores", help="as for taskset; by default all")
    parser.add_argument("--client-cores", help="as for taskset; by default all")
    options = parser.parse_args()
    rounds: dict[tuple[str, str], list[tuple[float, float, float]]] = {}
    line = "{:6} {:7} --hot-share {:4}  idle p99 {:6.2f} ms  beside {:7.2f} ms  bulk {:6.1f} MB/s"
    for number in range(1, options.rounds + 1):
        for load in options.loads:
            for hot_share in options.hot_share:
                figures = measure(options, load, hot_share)
                rounds.setdefault((load, hot_share), []).append(figures)
                print(line.format(str(number), load, hot_share, *figures), flush=True)
    for (load, hot_share), all_figures in rounds.items():
        print(line.format("median", load, hot_share, *map(statistics.median, zip(*all_figures))))


if __name__ == "__main__":
    main()
