#!/usr/bin/env python3
"""Measures a bulk load into one partition beside small writes to another topic; see docs/benchmarks.md.

Each round starts brokers on new directories, once for each value of --hot-share, and prints a line. Medians follow at the end.
"""

import argparse
import json
import os
import statistics
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

NATIVE, KAFKA, RPC = 27100, 27200, 27300
# The flags of `ringmain bench run`, and whether the load uses the Kafka port.
LOADS = {
    "single": ("--producers 32 --in-flight 64 --record-bytes 200", False),
    "32KiB": ("--producers 8 --saturate --batch-records 32", False),
    "500KiB": ("--producers 8 --in-flight 5 --batch-records 500", True),
}
SMALL = "--rate 1000 --record-bytes 200"


def on_cores(cores: str | None) -> list[str]:
    return ["taskset", "--cpu-list", cores] if cores else []


@contextmanager
def brokers(options: argparse.Namespace, hot_share: str) -> Iterator[None]:
    nodes = range(1, options.nodes + 1)
    peers = ",".join(f"{node}@127.0.0.1:{RPC + node}" for node in nodes)
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir))
        for node in nodes:
            flags = f"--shards {options.shards} --native 127.0.0.1:{NATIVE + node} --kafka 127.0.0.1:{KAFKA + node} --http off --log error"
            flags += f" --hot-share {hot_share}"
            flags += f" --node-id {node} --peers {peers} --no-pin" if options.nodes > 1 else " --rpc off"
            command = [*on_cores(options.broker_cores), options.ringmain, "serve", "--data-dir", f"{directory}/{node}", *flags.split()]
            stack.callback(stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL)).kill)
        for node in nodes:
            health = [options.ringmain, "cluster", "health", "--wait", "30", "--broker", f"127.0.0.1:{NATIVE + node}"]
            subprocess.run(health, check=True, stdout=subprocess.DEVNULL)
        yield


def start(options: argparse.Namespace, flags: str, is_kafka: bool, warm_up: float, seconds: float) -> "subprocess.Popen[bytes]":
    addresses = ",".join(f"127.0.0.1:{(KAFKA if is_kafka else NATIVE) + node}" for node in range(1, options.nodes + 1))
    target = f"kafka://{addresses}" if is_kafka else addresses
    flags += f" --target {target} --replicas {options.nodes} --warm-up {warm_up} --duration {seconds} --format json"
    # The small writes' generator shares cores with the rest, and must not measure its own wait for one.
    priority = ["chrt", "--fifo", "10"] if flags.startswith(SMALL) and os.geteuid() == 0 else []
    return subprocess.Popen([*on_cores(options.client_cores), *priority, options.ringmain, "bench", "run", *flags.split()], stdout=subprocess.PIPE)


def result(run: "subprocess.Popen[bytes]") -> Any:
    output, _ = run.communicate()
    if run.returncode != 0:
        raise SystemExit(f"{run.args!r} failed")
    return json.loads(output)


def measure(options: argparse.Namespace, load: str, hot_share: str) -> tuple[float, float, float]:
    """The small writes' p99 in ms, idle and beside the bulk load, and that load's MB/s."""
    small = f"{SMALL} --partitions {options.nodes * options.shards}"
    with brokers(options, hot_share):
        idle = result(start(options, small, False, 0.5, options.seconds))
        beside = start(options, small, False, 2, options.seconds)
        bulk = start(options, *LOADS[load], 2, options.seconds)
        loaded, rate = result(beside), result(bulk)["produced"]["megabytes_per_second"]
    return idle["send_to_ack"]["p99_us"] / 1000, loaded["send_to_ack"]["p99_us"] / 1000, rate


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("ringmain", help="a release build")
    parser.add_argument("--dir", default=".", help="a directory on the disk to measure")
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
