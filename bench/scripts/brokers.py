"""Starts brokers and load generators on loopback, for the scripts in this folder."""

import argparse
import json
import os
import random
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from itertools import cycle
from pathlib import Path
from typing import Any

NATIVE, KAFKA, RPC = 27100, 27200, 27300


@dataclass(frozen=True)
class Cluster:
    """Running nodes, numbered from 1."""

    pids: list[int]
    port_offset: int

    def target(self, is_kafka: bool = False) -> str:
        """The URL for `--target`."""
        first = (KAFKA if is_kafka else NATIVE) + self.port_offset + 1
        addresses = ",".join(f"127.0.0.1:{first + index}" for index in range(len(self.pids)))
        return f"{'kafka' if is_kafka else 'ringmain'}://{addresses}"

    def pin(self) -> None:
        """Pins the shards to the CPUs in turn. By themselves, all nodes would begin with the first CPU."""
        for shard, cpu in zip((shard for pid in self.pids for shard in shards(pid)), cycle(sorted(os.sched_getaffinity(0)))):
            os.sched_setaffinity(shard, {cpu})


def shards(pid: int) -> list[int]:
    """The thread ids of a node's shards."""
    return sorted(int(task.name) for task in Path(f"/proc/{pid}/task").iterdir() if (task / "comm").read_text().startswith("shard-"))


def argument_parser(description: str | None) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("ringmain", help="the binary, usually a release build")
    parser.add_argument("--dir", default=".", help="a directory on the disk to measure")
    return parser


def free_port_offset() -> int:
    """Returns a `port_offset` at which three nodes can listen."""
    for offset in random.sample(range(0, 100, 4), 25):
        with suppress(OSError):
            for port in (first + offset + node for first in (NATIVE, KAFKA, RPC) for node in (1, 2, 3)):
                socket.create_server(("127.0.0.1", port)).close()
            return offset
    raise SystemExit("no ports are free")


@contextmanager
def brokers(options: argparse.Namespace, nodes: int, flags: str, wrapper: Sequence[str] = (), port_offset: int = 0) -> Iterator[Cluster]:
    """Starts nodes on new directories, and stops them at the end. `wrapper` is a command that runs each of them."""
    numbers = range(1, nodes + 1)
    native, kafka, rpc = (port + port_offset for port in (NATIVE, KAFKA, RPC))
    peers = ",".join(f"{node}@127.0.0.1:{rpc + node}" for node in numbers)
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir))
        processes = []
        for node in numbers:
            line = f"--native 127.0.0.1:{native + node} --kafka 127.0.0.1:{kafka + node} --http off --log error {flags}"
            line += f" --node-id {node} --peers {peers} --no-pin" if nodes > 1 else " --rpc off"
            command = [*wrapper, options.ringmain, "serve", "--data-dir", f"{directory}/{node}", *line.split()]
            processes.append(stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL)))
            # Under valgrind, a shard that waits in io_uring blocks the thread that handles signals.
            stack.callback(processes[-1].kill if wrapper else processes[-1].terminate)
        for node in numbers:
            health = [options.ringmain, "cluster", "health", "--wait", "120", "--broker", f"127.0.0.1:{native + node}"]
            subprocess.run(health, check=True, stdout=subprocess.DEVNULL)
        yield Cluster([process.pid for process in processes], port_offset)


def bench(options: argparse.Namespace, arguments: str, wrapper: Sequence[str] = ()) -> "subprocess.Popen[bytes]":
    """Starts `ringmain bench` with these arguments."""
    command = [*wrapper, options.ringmain, "bench", *arguments.split(), "--dir", options.dir, "--format", "json"]
    return subprocess.Popen(command, stdout=subprocess.PIPE)


def result(run: "subprocess.Popen[bytes]") -> Any:
    """Waits for a benchmark, and returns its JSON document."""
    output, _ = run.communicate()
    if run.returncode != 0:
        raise SystemExit(f"{run.args!r} failed")
    return json.loads(output)


def proc_value(path: str, name: str) -> int:
    """The number after `name:` in a file of /proc."""
    with open(f"/proc/{path}", encoding="utf-8") as lines:
        return next(int(line.split()[1]) for line in lines if line.startswith(f"{name}:"))
