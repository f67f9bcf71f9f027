#!/usr/bin/env python3
"""Usage: serializers.py RINGMAIN_BINARY

Checks that Confluent's serializers read each other's records through the registry, and that the broker validates and decodes them.
Needs Go, Node.js, Java and Maven.

Each client takes the registry's URL as its argument, and responds to each line of its input with one line:

    write FORMAT TOPIC JSON    the serialized order, in hex
    read FORMAT TOPIC HEX      the order, as JSON
"""

import hashlib
import json
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

HERE = Path(__file__).parent
CACHE = Path.home() / ".cache/ringmain-interop/schema-serializers"
INSTALL = [
    "python3 -m venv --clear venv",
    "venv/bin/pip install --quiet --no-compile --no-deps --requirement requirements.txt",
    "npm ci --ignore-scripts --no-audit",
    "mvn --quiet --batch-mode dependency:copy-dependencies -DoutputDirectory=jars",
    "go build google.golang.org/protobuf/cmd/protoc-gen-go",
    "venv/bin/python -m grpc_tools.protoc -I. --python_out=. --include_imports -oorder.binpb money.proto order.proto",
    "venv/bin/python -m grpc_tools.protoc -I. --plugin=protoc-gen-go --go_out=paths=source_relative:. money.proto order.proto",
    "go build -o client",
]
CLIENTS = {
    "python": "venv/bin/python client.py",
    "go": "./client",
    "javascript": "node client.js",
    "flink": "java -Dfile.encoding=UTF-8 -cp jars/* Flink.java",
}
FORMATS = {client: ["avro"] if client == "flink" else ["avro", "json", "protobuf"] for client in CLIENTS}
SERVE = "serve --shards 1 --no-pin --memory 128MiB --log-size 64MiB --log error --kafka off --http off --rpc off"
ORDER = {
    "labels": {"city": "Zürich", "gift": "yes"},
    "lines": [{"item": "tea", "price": {"currency": "CHF", "cents": -450}}],
    "placed": "2026-01-02T03:04:05.678Z",
}


def run(*command: str, stdin: bytes = b"") -> str:
    return subprocess.check_output(command, input=stdin, cwd=CACHE, timeout=900).decode()


def install() -> None:
    """Builds the clients in a copy of this folder, unless that is up to date."""
    digest = hashlib.sha256(b"".join(path.read_bytes() for path in sorted(HERE.iterdir()) if path.is_file())).hexdigest()
    stamp = CACHE / "installed"
    if stamp.exists() and stamp.read_text() == digest:
        return
    stamp.unlink(missing_ok=True)
    shutil.copytree(HERE, CACHE, dirs_exist_ok=True)
    for command in INSTALL:
        run(*command.split())
    stamp.write_text(digest)


@contextmanager
def broker(binary: str) -> Iterator[tuple[str, str]]:
    """Runs a broker, and yields its native address and its registry's URL."""
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(2)]
        native, registry = (f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners)
    with (
        tempfile.TemporaryDirectory() as data,
        subprocess.Popen([binary, *SERVE.split(), "--data-dir", data, "--native", native, "--schema-registry", registry]) as process,
    ):
        try:
            deadline = time.monotonic() + 30
            while subprocess.run([binary, "topic", "list", "--broker", native], capture_output=True, check=False).returncode:
                if process.poll() is not None or time.monotonic() > deadline:
                    sys.exit("FAILED: the broker did not start")
                time.sleep(0.1)
            yield native, f"http://{registry}"
        finally:
            process.kill()


def ask(client: str, url: str, commands: list[str]) -> list[str]:
    """Each call has a new process, so that readers get their schemas from the registry, and not from a cache."""
    return run(*CLIENTS[client].split(), url, stdin="\n".join(commands).encode()).splitlines()


def through_topic(binary: str, native: str, topic: str, value: bytes) -> str:
    """Returns what a validating topic holds after it was sent the value, both truncated and whole."""
    create, produce, consume = ([binary, "topic", verb, topic, "--broker", native] for verb in ("create", "produce", "consume"))
    run(*create, "--config=confluent.value.schema.validation=true", "--config=schema.validation.payload=true")
    produce.append("--delimiter=(absent from the value)")
    subprocess.run(produce, input=value[:-1], capture_output=True, check=False)
    run(*produce, stdin=value)
    return run(*consume, "-e", "--decode")


def expect_order(reader: str, topic: str, text: str) -> None:
    if len(text.splitlines()) != 1 or json.loads(text) != ORDER:
        sys.exit(f"FAILED: {reader} reads {topic} as {text}")
    print(f"ok: {reader} reads {topic}")


def main(binary: str) -> None:
    install()
    with broker(binary) as (native, url):
        records: list[tuple[str, str, str]] = []
        for writer, kinds in FORMATS.items():
            values = ask(writer, url, [f"write {kind} {writer}-{kind} {json.dumps(ORDER)}" for kind in kinds])
            records += [(kind, f"{writer}-{kind}", value) for kind, value in zip(kinds, values, strict=True)]
        for reader, kinds in FORMATS.items():
            commands = {topic: f"read {kind} {topic} {value}" for kind, topic, value in records if kind in kinds}
            for topic, text in zip(commands, ask(reader, url, list(commands.values())), strict=True):
                expect_order(reader, topic, text)
        for _, topic, value in records:
            expect_order("ringmain", topic, through_topic(binary, native, topic, bytes.fromhex(value)))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(str(Path(sys.argv[1]).resolve()))
