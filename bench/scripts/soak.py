#!/usr/bin/env python3
"""Loads one node with 50 topics of mixed batch sizes, while retention, compaction, scrubbing and uploads go on.

Prints a line each minute. Fails if a minute's p99.9 exceeds three times the first one's, memory grows after the third minute, or
the load was not reached.
"""

import os
import tempfile
from contextlib import ExitStack

from brokers import argument_parser, bench, brokers, proc_value, result

EXPIRING = "retention.ms=20000&segment.ms=10000"
TIERED = "remote.storage.enable=true&local.retention.ms=20000&retention.ms=40000&segment.ms=10000"
COMPACTED = "cleanup.policy=compact&segment.ms=10000"
# The number of topics, their fraction of all bytes, the records of 1 KiB in a batch, further flags and the topics' settings.
LOADS = [
    (20, 0.60, 64, "", EXPIRING),
    (5, 0.30, 256, "", EXPIRING),
    (15, 0.04, 4, "", EXPIRING),
    (5, 0.04, 64, "", TIERED),
    (4, 0.02, 16, "--keys uniform:1000", COMPACTED),
]
# The fiftieth topic, whose latency is reported.
PROBE = "--rate 1000 --warm-up 0 --duration 60"
LATENCY_GROWTH_MAX, MEMORY_GROWTH_MAX, RATE_FRACTION_MIN = 3, 1.1, 0.95


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--megabytes", type=float, required=True, help="per second; half of what `ringmain bench limit` measures")
    parser.add_argument("--minutes", type=int, default=60)
    options = parser.parse_args()
    with ExitStack() as stack:
        tier = os.path.abspath(stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir)))
        flags = f"--shards 2 --memory 512MiB --scrub-every 1m --tier file://{tier} --tier-cleanup-interval 10s"
        cluster = stack.enter_context(brokers(options, 1, flags))
        runs = []
        for topics, fraction, records, more, settings in LOADS:
            rate = options.megabytes * 1e6 * fraction / 1024
            load = f"--topics {topics} --rate {rate} --batch-records {records} --linger 1s --warm-up 0 --duration {options.minutes * 60}"
            runs.append(bench(options, f"run {load} {more} --target {cluster.target()}?{settings}"))
            stack.callback(runs[-1].terminate)
        # The probe shares cores with the other generators, and must not measure its own wait for one.
        priority = ["chrt", "--fifo", "10"] if os.geteuid() == 0 else []
        tails, memory, written = [], [], 0
        for minute in range(1, options.minutes + 1):
            latency = result(bench(options, f"run {PROBE} --target {cluster.target()}", priority))["send_to_ack"]
            tails.append(latency["p999_us"] / 1000)
            memory.append(proc_value(f"{cluster.pids[0]}/status", "VmRSS") / 1024)
            before, written = written, proc_value(f"{cluster.pids[0]}/io", "write_bytes")
            print(
                f"minute {minute:3}: p50 {latency['p50_us'] / 1000:6.2f} ms  p99 {latency['p99_us'] / 1000:6.2f} ms  p99.9 {tails[-1]:7.2f} ms"
                f"  resident {memory[-1]:5.0f} MiB  to disk {(written - before) / 60e6:5.0f} MB/s",
                flush=True,
            )
        rate = sum(result(run)["produced"]["megabytes_per_second"] for run in runs)
    latency_growth, memory_growth = max(tails) / tails[0], max(memory) / max(memory[:3])
    print(f"{rate:.0f} MB/s produced; highest p99.9 {latency_growth:.2f} x the first; highest memory {memory_growth:.2f} x the first minutes'")
    is_flat = latency_growth <= LATENCY_GROWTH_MAX and memory_growth <= MEMORY_GROWTH_MAX
    raise SystemExit(not is_flat or rate < RATE_FRACTION_MIN * options.megabytes)


if __name__ == "__main__":
    main()
