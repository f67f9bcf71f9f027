#!/usr/bin/env python3
"""Counts the instructions that a waiting consumer adds to a record on its broker, when it reads 1 partition and 1,000.

One node runs under callgrind. All records go to the first partition, one at a time. Needs valgrind and cc.
"""

import argparse
import os
import statistics
import subprocess
import time

from brokers import KAFKA, NATIVE, argument_parser, brokers
from callgrind import Profiler, profiler

# The lower quartile of the rounds leaves out metadata refreshes. They would weigh too much, because the clocks of clients are not slowed.
WARM_UP, ROUNDS, MEASURED = 100, 11, 20
INTERVAL = 0.1
BROKER = f"127.0.0.1:{NATIVE + 1}"


def count(options: argparse.Namespace, callgrind: Profiler, pids: list[int], partitions: int, consumer: str | None) -> float:
    """Returns the instructions per record on a new topic."""
    topic = f"counted-{time.monotonic_ns()}"
    command = [options.ringmain, "topic"]
    subprocess.run([*command, "create", topic, "--partitions", str(partitions), "--broker", BROKER], check=True, capture_output=True)
    # The consumer waits for one more record, so that its end is not counted.
    variables = {"RINGMAIN": options.ringmain, "NATIVE": BROKER, "KAFKA": f"127.0.0.1:{KAFKA + 1}", "TOPIC": topic}
    variables["COUNT"] = str(WARM_UP + ROUNDS * MEASURED + 1)
    with (
        subprocess.Popen(consumer or "true", shell=True, env=os.environ | variables, stdout=subprocess.DEVNULL) as reader,
        subprocess.Popen([*command, "produce", topic, "--partition", "0", "--broker", BROKER], stdin=subprocess.PIPE, bufsize=0) as producer,
    ):

        def send(records: int) -> None:
            assert producer.stdin
            for _ in range(records):
                producer.stdin.write(b"a" * 1024 + b"\n")
                time.sleep(INTERVAL)

        send(WARM_UP)
        instructions = []
        for _ in range(ROUNDS):
            callgrind.start(pids)
            send(MEASURED)
            instructions.append(callgrind.stop(pids)[0]["instructions"])
        send(1)
    if reader.returncode or producer.returncode:
        raise SystemExit("a client failed")
    return statistics.quantiles(instructions)[0] / MEASURED


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument(
        "consumers",
        nargs="*",
        default=['"$RINGMAIN" topic consume "$TOPIC" --from start -n "$COUNT" --broker "$NATIVE"'],
        help="shell commands that read $COUNT records of $TOPIC from $NATIVE or $KAFKA, and exit",
    )
    options = parser.parse_args()
    with profiler() as callgrind, brokers(options, 1, "--shards 1 --no-pin", callgrind.wrapper) as cluster:
        for partitions in (1, 1000):
            alone = count(options, callgrind, cluster.pids, partitions, None)
            for consumer in options.consumers:
                added = count(options, callgrind, cluster.pids, partitions, consumer) - alone
                print(f"{partitions:5} {added:10.0f}  {consumer}", flush=True)


if __name__ == "__main__":
    main()
