#!/usr/bin/env python3
"""Runs the loads that packaging/build-pgo profiles. The compiler optimizes code that none of them reaches for size."""

from brokers import argument_parser, bench, brokers, result

LOADS = [
    "--rate 2000 --consumers 1",
    "--producers 8 --consumers 2",
    "--producers 8 --in-flight 8 --batch-records 16 --record-bytes 200 --keys uniform:1000 --consumers 2",
    "--producers 4 --rate 200000 --batch-records 64 --linger 5ms --catch-up-readers 1",
    *(f"--producers 2 --batch-records 64 --compression {codec}" for codec in ["gzip", "snappy", "lz4", "zstd"]),
]
# The number of nodes, and their flags. With this little memory, records are flushed, and read back from segments.
# Each names its driver: the default would use epoll where io_uring is blocked, and leave the io_uring code without a profile.
CLUSTERS = [
    (1, "--shards 2 --memory 256MiB --driver uring"),
    (3, "--shards 1 --memory 256MiB --driver uring"),
    (1, "--shards 1 --memory 64MiB --driver epoll"),
]


def main() -> None:
    options = argument_parser(__doc__).parse_args()
    for nodes, flags in CLUSTERS:
        with brokers(options, nodes, flags) as cluster:
            for load in LOADS:
                for is_kafka in [False, True]:
                    duration = 0.3 if "--compression" in load else 1.5
                    common = f"--partitions 6 --replicas {nodes} --warm-up 0 --duration {duration}"
                    result(bench(options, f"run {load} {common} --target {cluster.target(is_kafka)}"))


if __name__ == "__main__":
    main()
