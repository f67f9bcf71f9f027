#!/usr/bin/env python3
"""Measures conditional appends, lookups, schedules and schema validation on one shard, and NATS's key-value store beside it."""

import json
import os
import subprocess
import tempfile
import time
from argparse import Namespace
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from brokers import NATIVE, argument_parser, proc_value

BROKER, NATS_PORT = f"127.0.0.1:{NATIVE}", str(NATIVE + 1)
NATS = Path(__file__).parents[1] / "peers/nats.sh"
IDLE_SECONDS = 10


def command(options: Namespace, line: str) -> bytes:
    return subprocess.check_output([options.ringmain, *line.split(), "--broker", BROKER, "--format", "json"])


def counters(options: Namespace) -> dict[str, int]:
    return dict(json.loads(command(options, "cluster info"))["nodes"][0]["shards"][0]["counters"])


@contextmanager
def node(options: Namespace, directory: str) -> Iterator[int]:
    """Runs a node on a directory that may have data, and yields its process id."""
    line = f"serve --shards 1 --native {BROKER} --kafka off --http off --rpc off --log error --data-dir"
    with subprocess.Popen([options.ringmain, *line.split(), directory], stdout=subprocess.DEVNULL) as process:
        try:
            command(options, "cluster health --wait 60")
            yield process.pid
        finally:
            process.terminate()


def run(options: Namespace, load: str) -> None:
    subprocess.run([options.loads, load, BROKER, f"127.0.0.1:{NATS_PORT}"], check=True)


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().split()
    return (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")


def measure_index(options: Namespace, directory: str, topic: str, setting: str, loads: tuple[str, str]) -> None:
    """Fills a topic, and has a restarted node load its index when `setting` is set again."""
    with node(options, directory):
        run(options, loads[0])
        command(options, f"topic alter {topic} --set schedule.target= --set key.index=false")
    with node(options, directory) as pid:
        before, resident, began = counters(options), proc_value(f"{pid}/status", "VmRSS"), time.monotonic()
        command(options, f"topic alter {topic} --set key.index=true --set {setting}")
        while (after := counters(options))["key_index_keys"] < 1_000_000:
            time.sleep(0.02)
        took, grown = time.monotonic() - began, (proc_value(f"{pid}/status", "VmRSS") - resident) / 1024
        long = after["turns_long_total"] - before["turns_long_total"]
        # A restarted node first verifies and compacts its segments.
        time.sleep(2 * IDLE_SECONDS)
        cpu = cpu_seconds(pid)
        time.sleep(IDLE_SECONDS)
        idle = (cpu_seconds(pid) - cpu) / IDLE_SECONDS
        print(f"a million {loads[0]}: loaded in {took:.2f} s and {grown:.0f} MiB, {long} iterations above 10 ms, then {idle:.1%} of a core", flush=True)
        run(options, loads[1])


def measure_nats(options: Namespace, directory: str) -> None:
    subprocess.run([NATS, "install"], check=True)
    subprocess.run([NATS, "start", "synced", "--dir", f"{directory}/nats", "--port", NATS_PORT], check=True)
    try:
        with node(options, f"{directory}/node"):
            run(options, "nats")
    finally:
        subprocess.run([NATS, "stop", "--dir", f"{directory}/nats"], check=True)


def main() -> None:
    parts = ["keys", "throughput", "nats", "schedules", "burst", "schemas"]
    parser = argument_parser(__doc__)
    parser.add_argument("loads", help="the result of `cargo build --release -p ringmain-bench --example keys`")
    parser.add_argument("--only", nargs="+", choices=parts, default=parts)
    options = parser.parse_args()
    for part in options.only:
        with tempfile.TemporaryDirectory(dir=options.dir) as directory:
            if part == "keys":
                measure_index(options, directory, "keys", "append.conditions=optional", ("keys", "latency"))
            elif part == "schedules":
                measure_index(options, directory, "later", "schedule.target=due", ("pending", "lateness"))
            elif part == "nats":
                measure_nats(options, directory)
            else:
                with node(options, directory):
                    run(options, part)


if __name__ == "__main__":
    main()
