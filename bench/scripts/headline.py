#!/usr/bin/env python3
"""Measures the headline figures of docs/benchmarks.md: one node and three, as multiples of the bare durable echo."""

import json
import shutil
import subprocess
import tempfile
from argparse import Namespace
from dataclasses import dataclass
from pathlib import Path

from brokers import argument_parser, bench, brokers, result

ECHO = "bare durable echo"
PLOTTED_RATES = "500,2000,6000,12000"


@dataclass(frozen=True)
class Load:
    name: str
    flags: str
    figures: tuple[str, ...]


LOADS = [
    Load("light", "--rate 500", ("ack_p50_us",)),
    Load("busy", "--producers 8", ("records_per_second",)),
    Load("batches", "--producers 8 --saturate --batch-records 64", ("megabytes_per_second", "ack_p99_us")),
    Load("batches-5", "--producers 8 --in-flight 5 --batch-records 64", ("megabytes_per_second", "ack_p99_us")),
    Load("light-consumer", "--rate 500 --consumers 1", ("end_to_end_p50_us", "end_to_end_p99_us")),
    Load("consumer", "--rate 5000 --consumers 1", ("end_to_end_p50_us", "end_to_end_p99_us", "end_to_end_p999_us")),
]


def plot(options: Namespace, common: str) -> None:
    """Draws the median latency against the achieved rate."""
    common = common.replace(" native=", " Ringmain=").replace(" kafka-port=", " Ringmain-Kafka=")
    sweep = result(bench(options, f"sweep --producers 8 --vary rate={PLOTTED_RATES} {common}"))
    with tempfile.TemporaryDirectory() as directory:
        results = Path(directory, "sweep.json")
        results.write_text(json.dumps(sweep))
        subprocess.run([options.ringmain, "bench", "report", results, "--output", f"{directory}/page.html", "--svg", directory], check=True)
        shutil.copy(next(Path(directory).glob("*-rate-median.svg")), options.plot)


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--nodes", type=int, default=1, help="one node has two shards; those of a cluster have one each")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--loads", nargs="+", choices=[load.name for load in LOADS])
    parser.add_argument("--peer", action="append", default=[], metavar="NAME=URL", help="another broker, which is running")
    parser.add_argument("--plot", metavar="FILE", help="also write an SVG chart of latency against load")
    options = parser.parse_args()
    shards, partitions = (2, 8) if options.nodes == 1 else (1, 6)
    with brokers(options, options.nodes, f"--shards {shards}") as cluster:
        targets = [f"native={cluster.target()}", f"kafka-port={cluster.target(is_kafka=True)}", *options.peer]
        common = f"--replicas {options.nodes} --partitions {partitions} --rounds {options.rounds} --duration 2.5 --warm-up 0.5"
        common += "".join(f" --target {target}" for target in targets)
        for load in (load for load in LOADS if load.name in (options.loads or [load.name])):
            comparison = result(bench(options, f"compare {load.flags} {common}"))
            ratios = {ratio["target"]: ratio["figures"] for ratio in comparison["ratios"] if ratio["to"] == ECHO}
            for figure in load.figures:
                print(f"{load.name}, {figure}")
                for target in comparison["targets"]:
                    value, ratio = target["figures"].get(figure), ratios.get(target["target"], {}).get(figure)
                    line = f"  {target['target']:18}" + (f"{value['median']:10.0f}" if value else "  too few samples")
                    print(line + ("  {median:.2f} x ({lowest:.2f} to {highest:.2f})".format(**ratio) if ratio else ""), flush=True)
        if options.plot:
            plot(options, common)


if __name__ == "__main__":
    main()
