"""What a request costs in Python: gateway and node in one process, without HTTP or a network.

Requests are signed before the clock runs and handed to the application as the HTTP server would;
commits go over a real socket to a real node, to disk. CPU time is what counts, the cheapest of some
rounds, in microseconds and in yards (thousandths of a fixed piece of work, measured beside it), so
that a busy machine disturbs little. `--profile` shows the functions the time goes to.
"""

import argparse
import asyncio
import cProfile
import hashlib
import os
import pstats
import sys
import time
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from loadtests.bench.gates.calibration import measure_calibration_s
from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result, table_of
from rucket.config.sources import load_settings
from rucket.daemon.supervising.process import tune_memory
from rucket.daemon.telemetry.request_recorder import RequestRecorder
from rucket.daemon.wiring.build import build_bucket_logs, build_gateway, build_node
from rucket.daemon.wiring.immediate_reads import build_immediate_reads
from rucket.daemon.wiring.rate_limits import build_shared_limits
from rucket.devices.node_devices import prepare_node_devices
from rucket.ports.asgi import Application, Fallback, ImmediateResponder, Message, Peer, Scope
from rucket.ports.index import Index
from rucket.service.context import ServiceContext
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions
from rucket.wire.app import make_app
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from tests.unit.in_process_client import Transfer

CREDENTIALS = SigningCredentials("rucket", "secret-of-the-benchmark")
HOST = "127.0.0.1:9000"
PEER = Peer("127.0.0.1:50000", "http", "", "")


@dataclass(frozen=True, slots=True)
class Cost:
    """The CPU time of a request. A yard is a thousandth of the calibration workload's CPU time."""

    workload: str
    server_cpu_us: float
    yards: float


MESSAGE_SIZE_BYTES = 64 * 1024
CONNECTION_COUNT = 16
ROUND_COUNT = 5
SHOWN_FUNCTION_COUNT = 30
FOLDER_COUNT = 50
OK = {"GET": {200}, "HEAD": {200}, "PUT": {200, 204}, "DELETE": {204}, "POST": {200}}
VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
POLICY = b"""{
    "Version": "2012-10-17",
    "Statement": [
        {
            "Effect": "Allow",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": "arn:aws:s3:::guarded/public/*"
        },
        {
            "Effect": "Deny",
            "Principal": "*",
            "Action": "s3:*",
            "Resource": "arn:aws:s3:::guarded/*",
            "Condition": {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}
        }
    ]
}"""
"""Two statements as many buckets have them."""
KIB = 1024
MIB = KIB * KIB
_AFTER_EVICTION = (Fallback.COLD_PAGE, Fallback.BLOB, Fallback.BACKOFF)


class UnexpectedAnswerError(Exception):
    """A request was answered otherwise than it should be: what it costs is no figure."""


@dataclass(frozen=True, slots=True)
class Case:
    """Requests of one kind: `make` gives the method, target and body of the one with a number.

    Attributes:
        is_immediate: Whether the requests go to the responder for small reads.
        rewrites_objects: Whether each round first replaces the objects, so that none is cached.
    """

    name: str
    count: int
    make: Callable[[int], tuple[str, str, bytes]]
    is_immediate: bool = False
    rewrites_objects: bool = False


def cases(bodies: dict[int, bytes], scale: float) -> list[Case]:
    """All that is measured; `scale` makes the rounds shorter or longer."""

    def read(method: str, target: str) -> Callable[[int], tuple[str, str, bytes]]:
        return lambda _: (method, target, b"")

    def put(size_bytes: int, bucket: str = "bucket") -> Callable[[int], tuple[str, str, bytes]]:
        return lambda number: ("PUT", f"/{bucket}/new/{number}", bodies[size_bytes])

    planned = [
        Case("GET 1 KiB", 2000, read("GET", f"/bucket/{KIB}")),
        Case("HEAD 1 KiB", 2000, read("HEAD", f"/bucket/{KIB}")),
        Case("GET 1 KiB, guarded", 2000, read("GET", f"/guarded/{KIB}")),
        Case("Cached GET", 2000, read("GET", f"/bucket/{KIB}"), is_immediate=True),
        Case("Cached GET, guarded", 2000, read("GET", f"/guarded/{KIB}"), is_immediate=True),
        Case(
            "Uncached immediate GET",
            500,
            lambda number: ("GET", f"/bucket/fresh/{number}", b""),
            is_immediate=True,
            rewrites_objects=True,
        ),
        Case(
            "Uncached immediate HEAD, guarded",
            500,
            lambda number: ("HEAD", f"/guarded/fresh/{number}", b""),
            is_immediate=True,
            rewrites_objects=True,
        ),
        Case("GET 64 KiB", 1000, read("GET", f"/bucket/{64 * KIB}")),
        Case("Cached GET 64 KiB", 1000, read("GET", f"/bucket/{64 * KIB}"), is_immediate=True),
        Case("GET 1 MiB", 200, read("GET", f"/bucket/{MIB}")),
        Case("PUT 1 KiB", 1500, put(KIB)),
        Case("PUT 1 KiB, guarded", 1500, put(KIB, "guarded")),
        Case("PUT 64 KiB", 400, put(64 * KIB)),
        Case("PUT 1 MiB", 64, put(MIB)),
        Case("DELETE", 1500, lambda number: ("DELETE", f"/bucket/gone/{number}", b"")),
        Case("LIST 1,000 keys", 40, read("GET", "/bucket?list-type=2&prefix=list/")),
        Case(
            f"LIST {FOLDER_COUNT} folders",
            200,
            read("GET", "/bucket?list-type=2&prefix=folders/&delimiter=%2F"),
        ),
    ]
    return [replace(case, count=max(1, int(case.count * scale))) for case in planned]


def signed_scope(
    method: str, target: str, body: bytes, credentials: SigningCredentials = CREDENTIALS
) -> Scope:
    """Builds the ASGI scope of a signed request."""
    raw_path, _, raw_query = target.encode().partition(b"?")
    headers = {"host": HOST}
    headers |= sign_headers(
        SignedRequest(method, raw_path, raw_query, headers),
        credentials,
        time.time_ns() // 1_000_000,
        hashlib.sha256(body).hexdigest(),
    )
    if body:
        headers["content-length"] = str(len(body))
    return {
        "type": "http",
        "scheme": "http",
        "method": method,
        "path": raw_path.decode(),
        "raw_path": raw_path,
        "query_string": raw_query,
        "headers": [(name.encode(), value.encode()) for name, value in headers.items()],
        "client": ("127.0.0.1", 50_000),
    }


class Client:
    """The other side of the application; looks at nothing but the status.

    Args:
        application: answers.
        is_cold: whether it reads the index as after a start, when nothing may be in memory.
    """

    def __init__(
        self, application: Application, is_cold: Callable[[], bool] = lambda: False
    ) -> None:
        self._application = application
        self.is_cold = is_cold
        self.responder: ImmediateResponder | None = None

    async def send_immediate(self, scope: Scope, _: bytes) -> None:
        assert self.responder is not None
        request = scope["method"], scope["raw_path"], scope["headers"]
        fallback = self.responder.respond(*request, PEER, b"date: today", [].append)
        if fallback in _AFTER_EVICTION:  # The kernel can evict a page at any time.
            await self.send(scope, b"")
        elif fallback:
            raise UnexpectedAnswerError(f"{scope['path']} was left to the application: {fallback}")

    async def request(self, method: str, target: str, body: bytes = b"") -> None:
        await self.send(signed_scope(method, target, body), body)

    async def send(self, scope: Scope, body: bytes) -> None:
        pieces = [
            body[start : start + MESSAGE_SIZE_BYTES]
            for start in range(0, len(body), MESSAGE_SIZE_BYTES)
        ]

        status = 0
        is_whole = False

        async def take(message: Message) -> None:
            nonlocal status, is_whole
            status = message.get("status", status)
            is_whole = "body" in message and not message.get("more_body")

        await self._application(scope, Transfer(deque(pieces)).receive, take)
        # Not in `take`: the application logs what that raises, and ends as if nothing had been.
        if status not in OK[scope["method"]] or not is_whole:
            request = f"{scope['method']} {scope['raw_path'].decode()}"
            how = "" if is_whole else ", and not to the end"
            raise UnexpectedAnswerError(f"{request} was answered {status}{how}")


@asynccontextmanager
async def serve(data_dir: Path) -> AsyncIterator[tuple[Client, ServiceContext, Index]]:
    """Runs a node and a gateway in this process, without background jobs.

    Yields:
        A client, the gateway, and the node's index.
    """
    auth = {"secret_key": CREDENTIALS.secret_access_key}
    sections = {"server": {"aws_bucket_defaults": False}, "storage": {"data_dir": str(data_dir)}}
    settings = load_settings(None, {**sections, "auth": auth})
    prepare_node_devices(settings.storage)
    row_stamps = RowVersions(bytearray(SIZE_BYTES))
    node = build_node(settings, row_stamps)
    node.log.open()
    node.store.recover()
    running = asyncio.ensure_future(node.store.run())
    listener = await node.server.listen(node.directory.node_socket)
    parts = build_gateway(settings, row_stamps)
    parts.commits.start()
    while not await parts.commits.ready():
        await asyncio.sleep(0.01)
    recorder = RequestRecorder(
        parts.context.clock,
        log_requests=True,
        pretty=False,
        bucket_logs=build_bucket_logs(settings, parts.context),
    )
    try:
        assert parts.context.offloading_index is not None
        limits = build_shared_limits(row_stamps, parts.context.clock)
        application = make_app(parts.context, recorder, shared_limits=limits)
        client = Client(application, parts.context.offloading_index.is_needed)
        # Without RWF_NOWAIT, any disk read would pass five seconds of reads to the application.
        warm_application = make_app(
            replace(parts.context, offloading_index=None), recorder, shared_limits=limits
        )
        client.responder = build_immediate_reads(parts, warm_application)
        yield client, parts.context, node.index
    finally:
        parts.commits.close()
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)
        listener.close()
        parts.tasks.close()
        parts.index.close()
        node.tasks.close()
        node.index.close()
        node.log.close()


async def together(count: int, call: Callable[[int], Awaitable[None]]) -> None:
    """Calls with every number below `count`, as many at a time as there are connections."""
    numbers = iter(range(count))

    async def connection() -> None:
        for number in numbers:
            await call(number)

    await asyncio.gather(*[connection() for _ in range(CONNECTION_COUNT)])


async def _fill(client: Client, bodies: dict[int, bytes], scale: float) -> None:
    await client.request("PUT", "/bucket")
    await client.request("PUT", "/guarded")
    await client.request("PUT", "/guarded?versioning", VERSIONING)
    await client.request("PUT", "/guarded?policy", POLICY)
    for size_bytes, body in bodies.items():
        await client.request("PUT", f"/bucket/{size_bytes}", body)
        await client.request("PUT", f"/guarded/{size_bytes}", body)
    await together(
        int(1001 * scale), lambda n: client.request("PUT", f"/bucket/list/{n:06d}-key", b"x")
    )
    await together(
        int(20 * FOLDER_COUNT * scale),
        lambda n: client.request("PUT", f"/bucket/folders/{n % FOLDER_COUNT}/{n}", b"x"),
    )


async def _round(client: Client, case: Case, profile: cProfile.Profile | None) -> Cost:
    made = [case.make(number) for number in range(case.count)]
    scopes = [signed_scope(*request) for request in made]
    if case.rewrites_objects:
        await together(case.count, lambda n: client.request("PUT", made[n][1], bytes(KIB)))
    send = client.send_immediate if case.is_immediate else client.send
    while client.is_cold():
        await asyncio.sleep(0.1)
    yard_s = measure_calibration_s() / 1000
    if profile is not None:
        profile.enable()
    started_s = time.process_time()
    await together(case.count, lambda number: send(scopes[number], made[number][2]))
    cost_s = (time.process_time() - started_s) / case.count
    if profile is not None:
        profile.disable()
    return Cost(case.name, round(cost_s * 1e6, 1), round(cost_s / yard_s, 2))


async def measure(
    directory: Path,
    only: str = "",
    *,
    scale: float = 1.0,
    round_count: int = ROUND_COUNT,
    profiles: bool = False,
) -> list[Cost]:
    """The cost of each kind of request whose name has `only` in it, the cheapest of the rounds."""
    bodies = {size_bytes: os.urandom(size_bytes) for size_bytes in (KIB, 64 * KIB, MIB)}
    costs: list[Cost] = []
    async with serve(directory / "data") as (client, _, _):
        await _fill(client, bodies, scale)
        for case in cases(bodies, scale):
            if only not in case.name:
                continue
            rounds = [await _round(client, case, None) for _ in range(round_count)]
            costs.append(min(rounds, key=lambda cost: cost.yards))
            if profiles:
                profile = cProfile.Profile(time.process_time)
                await _round(client, case, profile)
                statistics = pstats.Stats(profile).sort_stats("tottime")
                statistics.print_stats(SHOWN_FUNCTION_COUNT)
    return costs


def _benchmark(options: argparse.Namespace, folder: Path) -> Result:
    tune_memory()  # as a server does: some requests cost several times as much without
    costs = asyncio.run(measure(folder, options.only, profiles=options.profile))
    rows = [{"Request": c.workload, "CPU µs": c.server_cpu_us, "Yards": c.yards} for c in costs]
    return Result("Cost of requests without HTTP", [table_of("The cheapest round", rows)])


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.request_path", __doc__)
    parser.add_argument("--only", default="", help="measure the requests with this in their name")
    parser.add_argument("--profile", action="store_true", help="also show the costliest functions")
    sys.exit(parser.run(_benchmark))
