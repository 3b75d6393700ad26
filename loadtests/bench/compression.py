"""Compare compression with MinIO's on one server: disk space, transfer rates and CPU time.

The data is logs, JSON and random bytes. A second Rucket without compression shows what it costs.
"""

import argparse
import hashlib
import json
import random
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from itertools import count, cycle
from pathlib import Path

from loadtests.bench.clients.http_load import Request, Script, run_scripts
from loadtests.bench.clients.store import Body, Store, check_content
from loadtests.bench.program import GATE_FAILED, Benchmark, require_free_space
from loadtests.bench.reporting.figures import Sample, summarize_samples
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.runner import Rounds, run_rounds
from loadtests.bench.servers.deployment import Deployment
from loadtests.bench.servers.minio import Minio
from loadtests.bench.servers.rucket import Rucket
from loadtests.bench.units import MIB
from loadtests.bench.workloads.basic_workloads import StagedRun
from rucket_platform.reports.content import Cell, Verdict

ROUNDS = Rounds(3, 1.5, 0.3)
CONNECTION_COUNT = 4
RATE_RATIO_MIN = 0.8
SPACE_RATIO_MAX = 1.01
"""Equal space, with an allowance for the metadata of incompressible objects."""

UNCOMPRESSED = "Rucket, uncompressed"

_BLOCK_BYTES = 512
_REPLACED_BYTES_MAX = 8 * 1024 * MIB
_WORDS = ("order", "cart", "payment", "user", "session", "invoice", "search", "stock", "refund")


def _log_line(source: random.Random, number: int) -> bytes:
    address = ".".join(str(source.randrange(1, 60)) for _ in range(3))
    time = f"{number // 36000 % 24:02}:{number // 600 % 60:02}:{number // 10 % 60:02}"
    request = f"GET /api/{source.choice(_WORDS)}/{source.randrange(100_000)} HTTP/1.1"
    result = f"{source.choice((200, 200, 200, 304, 404))} {source.randrange(20_000)}"
    return f'10.{address} - - [04/Jan/2027:{time} +0000] "{request}" {result} "curl/8.5"\n'.encode()


def _json_line(source: random.Random, number: int) -> bytes:
    record = {
        "id": source.randbytes(16).hex(),
        "sequence": number,
        "type": source.choice(_WORDS),
        "amount": round(source.uniform(0, 500), 2),
        "tags": source.sample(_WORDS, 3),
        "customer": {"name": f"customer-{source.randrange(5000)}", "active": True},
    }
    return json.dumps(record).encode() + b"\n"


_KINDS: Mapping[str, tuple[str, Callable[[random.Random, int], bytes]]] = {
    "logs": ("log", _log_line),
    "JSON": ("json", _json_line),
    "random": ("bin", lambda source, _: source.randbytes(MIB)),
}
"""For each kind of data, an extension that MinIO compresses by default, and a generator."""


def generate(kind: str, size_bytes: int) -> Body:
    """Return reproducible data of a kind."""
    source, data, numbers = random.Random(kind), bytearray(), count()
    while len(data) < size_bytes:
        data += _KINDS[kind][1](source, next(numbers))
    del data[size_bytes:]
    return Body(bytes(data), hashlib.sha256(data).hexdigest())


@dataclass(frozen=True, slots=True)
class Transfers:
    """Overwrites or reads the objects of one kind, which must already exist."""

    method: str
    kind: str
    body: Body
    object_count: int

    @property
    def name(self) -> str:
        """The workload's name in the report."""
        return f"{self.method} {self.kind}"

    def prepare(self, store: Store) -> None:
        """Do nothing, because measuring the space has uploaded the objects."""

    def requests(self, store: Store) -> list[Request]:
        """Return a signed request for each object."""
        signer, data = store.signer(), self.body.data
        paths = [store.path(self._key(number)) for number in range(self.object_count)]
        if self.method == "GET":
            return [Request("GET", signer.head("GET", it), expected_size=len(data)) for it in paths]
        sha256, size_bytes = self.body.sha256, len(data)
        heads = (signer.head("PUT", it, body_sha256=sha256, body_size=size_bytes) for it in paths)
        return [Request("PUT", head, data) for head in heads]

    def stage(self, store: Store) -> StagedRun:
        """Sign the requests. Each connection cycles through its own objects."""
        requests = self.requests(store)

        def script(first: int) -> Script:
            for request in cycle(requests[first::CONNECTION_COUNT]):  # noqa: UP028 - it is sent responses
                yield request

        def verify() -> None:
            data = store.s3().get_object(Bucket=store.bucket, Key=self._key(0))["Body"].read()
            check_content(store.name, self._key(0), data, self.body)

        scripts = [script(first) for first in range(CONNECTION_COUNT)]
        return StagedRun(lambda seconds: run_scripts(store.endpoint, scripts, seconds), verify)

    def _key(self, number: int) -> str:
        return f"{self.kind}/{number}.{_KINDS[self.kind][0]}"


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.compression", __doc__, ["minio"])
    ROUNDS.add_arguments(parser)
    parser.add_count("--object-kib", 8192, "size of each object")
    parser.add_count("--objects", 32, "number of objects of each kind")
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    rounds, object_count = ROUNDS.overridden(options), max(options.objects, CONNECTION_COUNT)
    bodies = {kind: generate(kind, options.object_kib * 1024) for kind in _KINDS}
    puts, gets = (
        [Transfers(method, kind, body, object_count) for kind, body in bodies.items()]
        for method in ("PUT", "GET")
    )
    size_bytes = object_count * options.object_kib * 1024
    require_free_space(folder, min(_REPLACED_BYTES_MAX, 32 * size_bytes), "--objects")
    with ExitStack() as stack:
        stores = [stack.enter_context(each) for each in _stores(options, folder)]
        space = {put.kind: {it.store.name: _stored_mib(it, put) for it in stores} for put in puts}
        # Deleting the replaced objects would disturb the reads.
        samples = run_rounds(stores, [*gets, *puts], rounds)
    return compression_result(space, samples)


def _stores(options: argparse.Namespace, folder: Path) -> Iterator[Deployment]:
    yield Rucket(folder, settings={"storage.compression": {"enabled": True}})
    yield Rucket(folder, name=UNCOMPRESSED)
    if options.minio:
        minio = Minio(folder, program=options.minio)
        for server in minio.servers:
            server.environment = {**server.environment, "MINIO_COMPRESSION_ENABLE": "on"}
        yield minio


def _stored_mib(deployment: Deployment, put: Transfers) -> float:
    """Upload the objects of a kind, and return the disk space that they have taken."""
    store, directory = deployment.store, deployment.servers[0].home / "data"
    before = _allocated_bytes(directory)
    store.send_all(put.requests(store), CONNECTION_COUNT)
    after = _allocated_bytes(directory)
    # The log's segments are preallocated in the background, whatever the objects contain.
    grown = (
        size - before.get(path, 0) for path, size in after.items() if path.parent.name != "wal"
    )
    return sum(grown) / MIB


def _allocated_bytes(directory: Path) -> dict[Path, int]:
    sizes = {}
    for path in directory.rglob("*"):
        try:
            sizes[path] = path.lstat().st_blocks * _BLOCK_BYTES
        except FileNotFoundError:
            continue
    return sizes


def compression_result(
    space: Mapping[str, Mapping[str, float]], samples: Sequence[Sample]
) -> Result:
    """Tabulate the MiB on disk by kind and store, the rates and the CPU time."""
    summaries, ratios = summarize_samples(samples)
    rates: dict[str, dict[str, Cell]] = {}
    cpu: dict[str, dict[str, Cell]] = {}
    for row in summaries:
        rates.setdefault(row.workload, {"Workload": row.workload})[row.store] = row.mib_per_second
        cells = cpu.setdefault(row.workload, {"Workload": row.workload})
        cells[row.store] = row.server_cpu_us_per_unit
    missed = [
        f"the space of {kind}"
        for kind, used in space.items()
        if "MinIO" in used and used["Rucket"] > SPACE_RATIO_MAX * used["MinIO"]
    ]
    for ratio in ratios:
        if ratio.peer == UNCOMPRESSED:
            cpu[ratio.workload]["Rucket ÷ uncompressed"] = ratio.cpu_median
        else:
            rates[ratio.workload][f"Rucket ÷ {ratio.peer}"] = ratio.median
            missed += [f"the rate of {ratio.workload}"] * (ratio.median < RATE_RATIO_MIN)
    tables = [
        table_of("Disk space, MiB", ({"Data": kind, **used} for kind, used in space.items())),
        table_of("Transfer rates, MiB/s", rates.values()),
        table_of("CPU time per request, µs", cpu.values()),
    ]
    if all(ratio.peer == UNCOMPRESSED for ratio in ratios):
        return Result("Compression", tables)
    sentence = f"Rucket needs at most MinIO's space, and reaches {RATE_RATIO_MIN} of its rates."
    if missed:
        sentence = f"Rucket misses its target for {', '.join(missed)}."
    exit_code = GATE_FAILED if missed else 0
    return Result("Compression", tables, Verdict(not missed, sentence), exit_code=exit_code)


if __name__ == "__main__":
    sys.exit(main())
