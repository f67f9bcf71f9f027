"""Counts the instructions and calls of running brokers."""

import re
import subprocess
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

# How much slower the shards' clock runs. See slow_clock.c.
SLOWDOWN = 20
# The C functions whose calls are counted. A shard calls `syscall` only to enter its ring.
CALLS = {"malloc": "allocations", "calloc": "allocations", "realloc": "allocations", "syscall": "enters"}


class Profiler:
    """Runs brokers under callgrind, with their profiles in a directory."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        library = directory / "slow_clock.so"
        source = Path(__file__).with_name("slow_clock.c")
        subprocess.run(["cc", "-O2", "-shared", "-fPIC", f"-DSLOWDOWN={SLOWDOWN}", "-o", library, source], check=True)
        callgrind = f"valgrind --quiet --tool=callgrind --compress-strings=no --callgrind-out-file={directory}/%p"
        self.wrapper = ["env", f"LD_PRELOAD={library}", *callgrind.split()]

    def start(self, pids: list[int]) -> None:
        """Begins a measurement."""
        control("--zero", pids)

    def stop(self, pids: list[int]) -> list[Counter[str]]:
        """Returns each process's counts since `start`."""
        control("--dump", pids)
        return [take_counts(next(self.directory.glob(f"{pid}.*"))) for pid in pids]


@contextmanager
def profiler() -> Iterator[Profiler]:
    with tempfile.TemporaryDirectory() as directory:
        yield Profiler(Path(directory))


def control(flag: str, pids: list[int]) -> None:
    subprocess.run(["callgrind_control", flag, *map(str, pids)], check=True, capture_output=True)


def take_counts(profile: Path) -> Counter[str]:
    """Reads and removes a profile that callgrind wrote without name compression."""
    text = profile.read_text()
    profile.unlink()
    counts = Counter(instructions=int(re.findall(r"^totals: (\d+)", text, re.MULTILINE)[0]))
    # The preloaded `syscall` calls that of the C library.
    for caller, body in re.findall(r"^fn=(.*)\n((?:(?!fn=).*\n)*)", text, re.MULTILINE):
        for name, calls, cost in re.findall(r"^cfn=(\w+)\S*\ncalls=(\d+).*\n\S+ (\d+)", body, re.MULTILINE):
            if "memset" in name:
                counts["memset"] += int(cost)
            if name in CALLS and not caller.startswith(tuple(CALLS)):
                counts[CALLS[name]] += int(calls)
    return counts
