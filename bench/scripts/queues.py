#!/usr/bin/env python3
"""Measures queues with Kafka's Java share consumer, on one node beside a Kafka that syncs. Workers call commitSync after each poll."""

import argparse
import json
import os
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from statistics import median

from brokers import KAFKA, NATIVE, argument_parser, brokers, proc_value

BENCH = Path(__file__).resolve().parent.parent
PEER_PORT = 27400
OURS, PEER = f"127.0.0.1:{KAFKA + 1}", f"127.0.0.1:{PEER_PORT}"
PACED_RATE = 500
UNORDERED = "share.auto.offset.reset=earliest"
ORDERED = f"{UNORDERED},share.ordering=key,share.release.backoff.mode=fixed,share.release.backoff.ms=3600000"
CREATE = f"create 4 0 {UNORDERED}"

# Sends a command for a broker to Queues.java, and returns the numbers in its response.
Load = Callable[[str, str], list[float]]


@contextmanager
def java() -> Iterator[Load]:
    caches = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    cache = os.environ.get("RINGMAIN_BENCH_CACHE") or f"{caches}/ringmain-bench"
    command = ["java", "-Xms1g", "-Xmx1g", "-cp", f"{cache}/kafka-4.3.1/lib/*", f"{BENCH}/queues/Queues.java"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:

        def load(broker: str, line: str) -> list[float]:
            print(broker, line, file=process.stdin, flush=True)
            for response in process.stdout or []:
                if response.startswith("ok "):
                    return [float(number) for number in response.split()[1:]]
            raise SystemExit(f"{line!r} failed with {broker}")

        yield load


@contextmanager
def kafka(options: argparse.Namespace) -> Iterator[None]:
    with tempfile.TemporaryDirectory(dir=options.dir) as directory:
        script = [f"{BENCH}/peers/kafka.sh", "--dir", directory]
        try:
            subprocess.run([*script, "start", "synced", "--port", str(PEER_PORT)], check=True, stdout=subprocess.DEVNULL)
            yield
        finally:
            subprocess.run([*script, "stop"], check=False, stdout=subprocess.DEVNULL)


def compare(options: argparse.Namespace, load: Load, title: str, queues: dict[str, list[str]], backlog: int | None) -> None:
    """Measures throughput from a backlog of at least that size or, without one, latency at a steady rate.

    `queues` has the two to compare, each as BROKER/NAME with the commands that set it up.
    """
    rounds: dict[str, list[list[float]]] = {queue: [] for queue in queues}
    for queue, lines in queues.items():
        for line in lines:
            load(queue, line)
    for number in range(options.warm_up + options.rounds):
        for queue in sorted(rounds, reverse=number % 2 == 1):
            if backlog is None:
                line = f"pace {round(PACED_RATE * options.seconds)} {PACED_RATE}"
            else:
                rate = rounds[queue][-1][0] if number else 0
                line = f"drain {min(max(backlog, round(rate * options.seconds)), 50 * backlog)}"
            rounds[queue].append(load(queue, line))
    print(title)
    first, second = (queue.split("/")[1] for queue in queues)
    for index, unit in enumerate(["jobs/s"] if backlog else ["p50 ms", "p99 ms"]):
        ours, peer = ([figures[index] for figures in rounds[queue][options.warm_up :]] for queue in queues)
        ratios = [one / other for one, other in zip(ours, peer)]
        spread = f"{median(ratios):.2f} x ({min(ratios):.2f} to {max(ratios):.2f})"
        print(f"  {unit}  {first} {median(ours):.2f}  {second} {median(peer):.2f}  {spread}")
        print(f"          {second} by round:", *(f"{value:.1f}" for value in peer), flush=True)
    for queue in rounds:
        load(queue, "close")


def with_kafka(options: argparse.Namespace, load: Load) -> None:
    loads = [
        ("4 workers, 500 jobs per poll", "4 500 batch_optimized", 20_000),
        ("8 workers, 1 job per poll", "8 1 record_limit", 500),
        (f"4 workers, {PACED_RATE} jobs/s, produce to delivery", "4 500 batch_optimized", None),
    ]
    with kafka(options), brokers(options, 1, "--shards 2"):
        for title, workers, backlog in loads:
            lines = [CREATE, f"start {workers}", "join"]
            compare(options, load, title, {f"{OURS}/Ringmain": lines, f"{PEER}/Kafka": lines}, backlog)


def key_order(options: argparse.Namespace, load: Load) -> None:
    with brokers(options, 1, "--shards 2"):
        slow = [f"create 1 1000 {ORDERED}", "work 20", "start 32 1 record_limit", "join"]
        title = "1 partition, 1,000 keys, 32 workers, 20 ms per job; stuck: 1,000 jobs wait behind one key"
        compare(options, load, title, {f"{OURS}/stuck": [*slow, "stick 1000"], f"{OURS}/ordered": slow}, 4_000)
        for workers, backlog in (("4 500 batch_optimized", 20_000), ("8 1 record_limit", 500)):
            kinds = {"ordered": ORDERED, "unordered": UNORDERED}
            queues = {f"{OURS}/{name}": [f"create 4 10000 {it}", f"start {workers}", "join"] for name, it in kinds.items()}
            compare(options, load, "10,000 keys, {} workers, {} jobs per poll".format(*workers.split()), queues, backlog)


def memory(options: argparse.Namespace, load: Load, jobs: int) -> None:
    with brokers(options, 1, "--shards 2") as cluster:
        resident = []
        for lines in ([CREATE, f"fill {jobs + 100}"], ["start 1 10 record_limit", "take 100"]):
            for line in lines:
                load(OURS, line)
            resident.append(proc_value(f"{cluster.pids[0]}/status", "VmRSS") / 1024)
        info = [options.ringmain, "cluster", "info", "--broker", f"127.0.0.1:{NATIVE + 1}", "--format", "json"]
        shards = json.loads(subprocess.check_output(info))["nodes"][0]["shards"]
        owners = [owner for shard in shards for owner in shard["memory"]]
        queues, tails = (sum(it["bytes"] for it in owners if it["owner"] == name) for name in ("queues", "tails"))
        print(f"{jobs} waiting jobs: {queues} bytes for queues, {tails >> 20} MiB for the cache of recent records")
        print("  resident: {:.1f} MiB before the first worker, {:.1f} MiB with it".format(*resident), flush=True)
        load(OURS, "close")


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--rounds", type=int, default=5, help="0 measures only memory")
    parser.add_argument("--warm-up", type=int, default=4, help="rounds of each load that do not count")
    parser.add_argument("--seconds", type=float, default=2, help="the length of a round")
    parser.add_argument("--backlogs", type=int, nargs="*", default=[1_000, 10_000_000], help="the sizes at which memory is measured")
    parser.add_argument("--key-order", action="store_true", help="measure share.ordering=key instead, without Kafka")
    options = parser.parse_args()
    with java() as load:
        if options.key_order:
            return key_order(options, load)
        if options.rounds:
            with_kafka(options, load)
        for jobs in options.backlogs:
            memory(options, load, jobs)


if __name__ == "__main__":
    main()
