#!/usr/bin/env python3
"""Counts what one record of 8 producers costs the whole host, with Ringmain and with the bare durable echo. Needs an idle machine.

`bench compare` suspends the brokers while it measures the echo, so their state says whose work a sample of the host's counters shows.
"""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from statistics import median

from brokers import argument_parser, bench, brokers, result

SAMPLE_SECONDS = 0.5


def host_counters(directory: str) -> dict[str, float]:
    stat = {name: values for name, *values in map(str.split, Path("/proc/stat").read_text().splitlines())}
    user, nice, system, idle, iowait, irq, softirq = (int(ticks) * 1e6 / os.sysconf("SC_CLK_TCK") for ticks in stat["cpu"][:7])
    tcp = dict(zip(*(line.split() for line in Path("/proc/net/snmp").read_text().splitlines() if line.startswith("Tcp:"))))
    device = os.stat(directory).st_dev
    disk = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat").read_text().split()
    return {
        "user µs": user + nice,
        "kernel µs": system + irq + softirq,
        "idle µs": idle + iowait,
        "context switches": int(stat["ctxt"][0]),
        "TCP segments": int(tcp["OutSegs"]),
        "disk requests": int(disk[4]),
    }


def is_suspended(pid: int) -> bool:
    return "State:\tT" in Path(f"/proc/{pid}/status").read_text()


def main() -> None:
    parser = argument_parser(__doc__)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--partitions", type=int, default=6)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--flags", default="--shards 1", help="for `ringmain serve`")
    options = parser.parse_args()
    rates: dict[bool, list[dict[str, float]]] = {True: [], False: []}
    with brokers(options, options.nodes, options.flags) as cluster:
        load = f"--producers 8 --replicas {options.nodes} --partitions {options.partitions} --duration 2.5 --warm-up 0.5"
        run = bench(options, f"compare {load} --rounds {options.rounds} --target ringmain={cluster.target()}")
        with ThreadPoolExecutor() as pool:
            comparison = pool.submit(result, run)
            while not comparison.done():
                is_echo, began, before = is_suspended(cluster.pids[0]), time.monotonic(), host_counters(options.dir)
                time.sleep(SAMPLE_SECONDS)
                seconds, after = time.monotonic() - began, host_counters(options.dir)
                # The warm-up runs precede the first slot of the echo.
                if is_echo == is_suspended(cluster.pids[0]) and (is_echo or rates[True]):
                    rates[is_echo].append({name: (after[name] - before[name]) / seconds for name in after})
    for target in comparison.result()["targets"]:
        records, samples = target["figures"]["records_per_second"]["median"], rates[target["target"] != "ringmain"]
        counts = ", ".join(f"{name} {median(sample[name] for sample in samples) / records:.2f}" for name in samples[0])
        print(f"{target['target']:18} {records:6.0f} records/s; per record: {counts}")


if __name__ == "__main__":
    main()
