#!/usr/bin/env python3
"""Compares the registry's verdicts with those of Apache Avro, fastavro and protobuf, and registers schemas while leaders are killed.

Usage: verdicts.py RINGMAIN [compatibility] [payloads] [cluster]
"""

import base64
import io
import itertools
import json
import random
import socket
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from typing import Any

CACHE = Path.home() / ".cache/ringmain-schema-verdicts"
PACKAGES = ["fastavro==1.15.0", "protobuf==7.37.1"]
JARS = ["org.apache.avro:avro:1.12.2", "org.slf4j:slf4j-api:2.0.17"]
JARS += [f"com.fasterxml.jackson.core:jackson-{name}:2.19.2" for name in ("core", "databind", "annotations")]
CASES = 10_000
KILLS = 10
PRIMITIVES = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"]
LIMITS = ["trailing bytes", "out of range", "too many values"]
PROTO = """syntax = "proto3"; message M { string s = 1; repeated sint64 n = 2; map<string, M> m = 3; repeated float f = 4;
           oneof o { bytes b = 5; double d = 6; } M inner = 300; }"""


class Node:
    """A broker on the four ports `native`, `rpc`, `http` and `schema-registry`."""

    def __init__(self, directory: str, ports: list[int], flags: str) -> None:
        addresses = [f"--{name}=127.0.0.1:{port}" for name, port in zip(("native", "rpc", "http", "schema-registry"), ports, strict=True)]
        small = "serve --shards 1 --no-pin --memory 128MiB --log-size 64MiB --kafka off --log error"
        self.line, self.ports = [sys.argv[1], *small.split(), *flags.split(), *addresses, "--data-dir", directory], ports
        self.start()

    def start(self) -> None:
        self.process = subprocess.Popen(self.line, stdout=subprocess.DEVNULL)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def run(self, line: str) -> Any:
        return json.loads(subprocess.check_output([sys.argv[1], *line.split(), f"--broker=127.0.0.1:{self.ports[0]}", "--format=json"]))

    def send(self, path: str, body: Any = None, method: str = "POST") -> Any:
        connection = HTTPConnection("127.0.0.1", self.ports[2 if path.startswith("/v1") else 3])
        connection.request(method, path, json.dumps(body), {"Content-Type": "application/json", "Connection": "close"})
        return json.load(connection.getresponse())

    def register(self, subject: str, schema: Any) -> int:
        return int(self.send(f"/subjects/{subject}/versions", {"schema": json.dumps(schema)})["id"])

    def create(self, topic: str) -> None:
        self.run(f"topic create {topic} --config confluent.value.schema.validation=true --config schema.validation.payload=true")
        self.send(f"/config/{topic}-value", {"compatibility": "NONE"}, "PUT")

    def produce(self, topic: str, schema: int, payload: bytes) -> str:
        """Returns why the record is rejected, or nothing."""
        value = base64.b64encode(schema.to_bytes(5) + payload).decode()
        return str(self.send(f"/v1/topics/{topic}/messages", {"value": {"base64": value}}).get("detail", ""))


@contextmanager
def cluster(size: int) -> Iterator[list[Node]]:
    with ExitStack() as stack:
        ports = [[stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(4)] for _ in range(size)]
    peers = ",".join(f"{number}@127.0.0.1:{own[1]}" for number, own in enumerate(ports, 1))
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        nodes = [Node(f"{directory}/{n}", own, f"--node-id {n} --peers {peers}" * (size > 1)) for n, own in enumerate(ports, 1)]
        for node in nodes:
            stack.callback(node.kill)
        nodes[0].run("cluster health --wait 60")
        yield nodes


def generate(seed: int, noise: float) -> Any:
    """Returns an Avro schema. With `noise`, that share of its choices differs from those of the seed's own schema."""
    defined: list[str] = []

    def choose(path: str, options: list[Any]) -> Any:
        return random.choice(options) if random.random() < noise else random.Random(f"{seed}{path}").choice(options)

    def named(path: str, kind: str) -> dict[str, Any]:
        names = [f"a.{path}"] * 4 + [f"b.{path}", f"a.{path}_"]
        defined.append(choose(path + "name", names))
        return {"type": kind, "name": defined[-1], "aliases": choose(path + "alias", [[], names[-3:]])}

    def field(path: str) -> dict[str, Any]:
        extra = choose(path + "extra", [{}, {"default": None}, {"aliases": [path + "_"]}])
        name = path if "aliases" in extra else choose(path + "field", [path, path + "_"])
        return {"name": name, "type": schema(path), **extra}

    def schema(path: str) -> Any:
        nested = ["record", "union"] * 4 + ["array", "map"] if len(path) < 5 else []
        kind = choose(path, [*PRIMITIVES, "enum", "fixed", "defined", *nested]) if len(path) > 1 else "record"
        parts = [path + part for part in "xyz" if choose(path + part + "has", [True, True, False])] or [path + "x"]
        if kind == "record":
            return named(path, kind) | {"fields": [field(part) for part in parts]}
        if kind == "enum":
            return named(path, kind) | {"symbols": parts} | choose(path + "default", [{}, {"default": parts[0]}])
        if kind == "fixed":
            return named(path, kind) | {"size": len(parts)}
        if kind in ("array", "map"):
            return {"type": kind, "items" if kind == "array" else "values": schema(path + "x")}
        if kind == "union":
            first = schema(path + "x")
            branches = first if isinstance(first, list) else [first]
            return branches + sorted({it for part in parts if (it := choose(part + "branch", PRIMITIVES)) not in branches})
        return ["null", choose(path + "reference", defined)] if kind == "defined" else kind

    return schema("T")


def compatibility(nodes: list[Node]) -> Iterator[str]:
    pairs = [(generate(case // 20, 0.1), generate(case // 20, 0)) for case in range(CASES)]
    lines = "".join(f"{json.dumps(reader)}\t{json.dumps(writer)}\n" for reader, writer in pairs)
    java = ["java", "-cp", f"{CACHE}/*", str(Path(__file__).with_name("Verdicts.java"))]
    for case, ((reader, writer), verdict) in enumerate(zip(pairs, subprocess.check_output(java, input=lines, text=True).split(), strict=True)):
        if case % 20 == 0:
            nodes[0].register(str(case // 20), writer)
        ours = nodes[0].send(f"/compatibility/subjects/{case // 20}/versions/1?verbose=true", {"schema": json.dumps(reader)})
        assert ours["is_compatible"] == (verdict == "COMPATIBLE"), (reader, writer, ours)
        yield verdict


def compare(produce: Callable[[bytes], str], parse: Callable[[bytes], object], valid: bytes) -> str:
    at = random.randrange(len(valid) + 1)
    mutated = valid[:at] + random.randbytes(random.choice([0, 1, 1, 1, 2])) + valid[at + random.choice([0, 1, 1, 1, 2]) :]
    problem = produce(mutated)
    try:
        parse(mutated)
    except Exception:  # The libraries raise all kinds.
        assert "does not fit" in problem, (mutated, problem)
        return "invalid"
    if limit := next((it for it in LIMITS if it in problem), None):
        return limit
    assert not problem, (mutated, problem)
    return "valid"


def payloads(nodes: list[Node]) -> Iterator[str]:
    import fastavro
    from google.protobuf import descriptor_pool, message_factory

    (node,) = nodes
    node.create("t")
    leaves = [{"type": "enum", "name": "E", "symbols": ["A", "B"]}, {"type": "fixed", "name": "F", "size": 2}]
    values = {"type": "map", "values": {"type": "array", "items": [*leaves, *PRIMITIVES, "R"]}}
    avro = {"type": "record", "name": "R", "fields": [{"name": "m", "type": values}, {"name": "s", "type": "string"}]}
    items = [None, True, -7, 1 << 40, 0.5, b"ab", b"abc", "B", "grüße", {"m": {}, "s": ""}]
    parsed, avro_id = fastavro.parse_schema(avro), node.register("t-value", avro)
    proto = node.send("/subjects/t-value/versions?format=serialized", {"schemaType": "PROTOBUF", "schema": PROTO})
    file = descriptor_pool.DescriptorPool().AddSerializedFile(base64.b64decode(proto["schema"]))
    message = message_factory.GetMessageClass(file.message_types_by_name["M"])
    fields = {"s": "grüße", "n": [-1, 1 << 50], "m": {"k": message(b=b"\xff")}, "f": [1.5], "d": 2.5, "inner": message(s="x", n=[3])}
    for _ in range(CASES):
        fastavro.schemaless_writer(out := io.BytesIO(), parsed, {"m": {"k": random.sample(items, 5)}, "s": "end"})
        yield "Avro: " + compare(lambda it: node.produce("t", avro_id, it), lambda it: fastavro.schemaless_reader(io.BytesIO(it), parsed, None), out.getvalue())
        valid = message(**dict(random.sample(list(fields.items()), 4))).SerializeToString()
        yield "Protobuf: " + compare(lambda it: node.produce("t", proto["id"], b"\0" + it), message.FromString, valid)


def failover(nodes: list[Node]) -> Iterator[str]:
    numbers, given, is_done = itertools.count(), list[tuple[int, Any]](), False

    def register(node: Node, subject: str) -> int:
        schema = {"type": "int", "number": next(numbers)}
        given.append(entry := (node.register(subject, schema), schema))
        return entry[0]

    def leader(topic: str) -> Node:
        return nodes[int(nodes[0].run(f"topic describe {topic}")["partitions"][0]["leader"]) - 1]

    def at_once(topic: str) -> list[str]:
        nodes[0].create(topic)
        target = leader(topic)
        return [target.produce(topic, register(nodes[nodes.index(target) - 1], f"{topic}-value"), b"\0") for _ in range(CASES // 20)]

    def keep_registering(node: Node) -> None:
        while not is_done:
            try:
                register(node, f"s{next(numbers)}")
            except (OSError, HTTPException, KeyError):
                node.run("cluster health --wait 60")

    with ThreadPoolExecutor(5) as pool:
        for problem in itertools.chain(*pool.map(at_once, [f"t{number}" for number in range(20)])):
            assert not problem, problem
            yield "accepted at once by another node"
        writers = [pool.submit(keep_registering, node) for node in nodes]
        try:
            for _ in range(KILLS):
                (killed := leader("__schemas")).kill()
                register(nodes[nodes.index(killed) - 1], f"s{next(numbers)}")
                killed.start()
                killed.run("cluster health --wait 60")
                yield "leaders killed"
        finally:
            is_done = True
        for writer in writers:
            writer.result()
    for node in nodes:
        stored = {it["id"]: json.loads(it["schema"]) for it in node.send("/schemas", method="GET")}
        assert all(stored[number] == schema for number, schema in given)
    yield from ("ids with their own schema on all nodes" for _ in given)


def install() -> None:
    marker, wanted = CACHE / "installed", " ".join(PACKAGES + JARS)
    if not marker.exists() or marker.read_text() != wanted:
        subprocess.run([sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--upgrade", "--target", CACHE, *PACKAGES], check=True)
        for jar in JARS:
            subprocess.run(["mvn", "--quiet", "dependency:copy", f"-Dartifact={jar}", f"-DoutputDirectory={CACHE}"], cwd=CACHE, check=True)
        marker.write_text(wanted)
    sys.path.insert(0, str(CACHE))


def main() -> None:
    install()
    parts = {"compatibility": (compatibility, 1), "payloads": (payloads, 1), "cluster": (failover, 3)}
    for name in sys.argv[2:] or parts:
        run, size = parts[name]
        random.seed(0)
        with cluster(size) as nodes:
            print(name, dict(sorted(Counter(run(nodes)).items())), flush=True)


if __name__ == "__main__":
    main()
