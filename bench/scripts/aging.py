#!/usr/bin/env python3
"""Compares a cluster that has had many metadata changes with a new one of the same state: memory, disk, and the time to start and to join.

Any writes fill a node's WAL and cache up to their limits, so both clusters get the same records before each measurement.
"""

import argparse
import shutil
import signal
import socket
import struct
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack
from statistics import mean

from brokers import KAFKA, NATIVE, RPC, argument_parser, bench, proc_value, result

TOPICS, ROUNDS = 200, 15
CREATE_TOPICS, DELETE_TOPICS, ALTER_CONFIGS = (19, 2), (20, 1), (33, 0)


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


class Cluster:
    """Nodes that can be restarted, and joined by others."""

    def __init__(self, options: argparse.Namespace, stack: ExitStack, port_offset: int) -> None:
        self.options, self.stack, self.port_offset = options, stack, port_offset
        self.directory = stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir))
        self.founders = range(1, options.nodes + 1)
        self.processes = {node: self.launch(node) for node in self.founders}
        self.run("cluster health --wait 120")

    def address(self, port: int, node: int = 1) -> str:
        return f"127.0.0.1:{port + self.port_offset + node}"

    def launch(self, node: int) -> "subprocess.Popen[bytes]":
        line = f"--node-id {node} --native {self.address(NATIVE, node)} --kafka {self.address(KAFKA, node)} --rpc {self.address(RPC, node)}"
        line += " --http off --log error --shards 1 --no-pin --memory 64MiB --log-size 128MiB --trash 0"
        if node not in self.founders:
            line += f" --join {self.address(RPC)}"
        elif len(self.founders) > 1:
            line += " --peers " + ",".join(f"{it}@{self.address(RPC, it)}" for it in self.founders)
        command = [self.options.ringmain, "serve", "--data-dir", f"{self.directory}/{node}", *line.split()]
        process = self.stack.enter_context(subprocess.Popen(command, stdout=subprocess.PIPE))
        self.stack.callback(process.kill)
        return process

    def run(self, line: str, node: int = 1, check: bool = True) -> str:
        command = [self.options.ringmain, *line.split(), "--broker", self.address(NATIVE, node)]
        return subprocess.run(command, check=check, capture_output=True, text=True).stdout

    def request(self, api: tuple[int, int], items: list[bytes], tail: bytes) -> None:
        """Sends a Kafka request, and checks that each item has succeeded."""
        request = struct.pack(">hhihi", *api, 0, -1, len(items)) + b"".join(items) + tail
        with socket.create_connection(("127.0.0.1", KAFKA + self.port_offset + 1)) as connection, connection.makefile("rb") as reader:
            connection.sendall(struct.pack(">i", len(request)) + request)

            def number(size: int) -> int:
                return int.from_bytes(reader.read(size), "big", signed=True)

            reader.read(12)
            if number(4) != len(items):
                raise SystemExit(f"API {api} has not responded to each item")
            # A result consists of strings, an error code and a resource type.
            for field in {CREATE_TOPICS: "ses", DELETE_TOPICS: "se", ALTER_CONFIGS: "ests"}[api] * len(items):
                value = number(1 if field == "t" else 2)
                if field == "e" and value:
                    raise SystemExit(f"API {api} failed with error {value}")
                reader.read(max(value, 0) if field == "s" else 0)

    def age(self, changes: int) -> None:
        """Makes this many changes: 8 % create and delete topics, and the others alter settings."""

        def create(prefix: str) -> list[bytes]:
            names = [string(f"{prefix}-{index}") for index in range(TOPICS)]
            self.request(CREATE_TOPICS, [it + struct.pack(">ihii", 1, len(self.founders), 0, 0) for it in names], timeout + b"\0")
            return names

        timeout = struct.pack(">i", 60_000)
        kept = create("kept")
        for left in range(changes // TOPICS, -1, -1):
            if left % 25 == 1:
                self.request(DELETE_TOPICS, create(f"gone-{left}"), timeout)
            elif left % 25 != 2:
                setting = struct.pack(">i", 1) + string("retention.ms") + string(str(10**9 + left))
                self.request(ALTER_CONFIGS, [b"\2" + it + setting for it in kept], b"\0")

    def usage(self, when: str, node: int = 1) -> Iterator[tuple[str, float]]:
        yield f"{when}: memory, MiB", proc_value(f"{self.processes[node].pid}/status", "VmRSS") / 1024
        disk = subprocess.run(["du", "-sk", f"{self.directory}/{node}"], check=False, capture_output=True).stdout
        yield f"{when}: disk, MiB", int(disk.split()[0]) / 1024

    def start(self, when: str, node: int = 1) -> Iterator[tuple[str, float]]:
        began = time.monotonic()
        process = self.processes[node] = self.launch(node)
        assert process.stdout and process.stdout.readline().startswith(b"ready")
        while self.run("topic list", node, check=False).count("kept-") < TOPICS:
            assert time.monotonic() < began + 120, "the node does not list its topics"
        yield f"{when}: time, ms", (time.monotonic() - began) * 1000
        self.run("cluster health --wait 120", node)
        yield from self.usage(when, node)

    def stop(self, node: int, how: signal.Signals) -> None:
        self.processes[node].send_signal(how)
        self.processes[node].wait()

    def restart(self, node: int) -> Iterator[tuple[str, float]]:
        load = f"run --rate 5000 --duration 20 --warm-up 0 --replicas {len(self.founders)} --target ringmain://{self.address(NATIVE)}"
        result(bench(self.options, load))
        # The benchmark has deleted its topic, but the files go in the background.
        time.sleep(5)
        yield from self.usage("running", node)
        for how in signal.SIGKILL, signal.SIGTERM:
            self.stop(node, how)
            yield from self.start(f"start after {how.name}", node)

    def join(self, node: int) -> Iterator[tuple[str, float]]:
        yield from self.start("join", node)
        self.run(f"cluster decommission {node} --wait 120")
        self.stop(node, signal.SIGKILL)
        shutil.rmtree(f"{self.directory}/{node}")


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--changes", type=int, default=1_000_000)
    parser.add_argument("--nodes", type=int, default=3)
    options = parser.parse_args()
    values: dict[str, dict[Cluster, list[float]]] = defaultdict(lambda: defaultdict(list))
    with ExitStack() as stack:
        aged, new = Cluster(options, stack, 0), Cluster(options, stack, 50)
        aged.age(options.changes)
        new.age(0)
        assert aged.run("export") == new.run("export")
        # Each node is restarted once, because only its first run has seen the changes.
        steps = [(Cluster.restart, node) for node in aged.founders] + [(Cluster.join, 10 + index) for index in range(ROUNDS)]
        for step, node in steps:
            for cluster in aged, new:
                for name, value in step(cluster, node):
                    values[name][cluster].append(value)
    for name, samples in values.items():
        of_aged, of_new = mean(samples[aged]), mean(samples[new])
        print(f"{name:34} aged {of_aged:7.1f}  new {of_new:7.1f}  {of_aged / of_new:5.2f} x")


if __name__ == "__main__":
    main()
