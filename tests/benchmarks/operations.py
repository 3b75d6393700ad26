"""Compares Rucket with MinIO on the less common operations, at a usual size and at ten times that.

One boto3 client sends one request at a time, so no two requests share a sync. Latency runs from
sending a request to receiving its response headers, or its whole document. CPU time covers all
processes of a store, including the background work of the following moment, such as deleting files.
Rucket's largest buckets are filled without HTTP. MinIO's are smaller, as the table says.
"""

import asyncio
import base64
import json
import os
import re
import sys
import time
from collections import defaultdict
from functools import cache
from itertools import batched, count
from statistics import median

import boto3
import psutil
import urllib3
from botocore.config import Config

from loadtests.bench.clients.store import Store, object_key
from loadtests.bench.program import BASELINE, Benchmark, log
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.servers.on_disks import MinioOnDisks, RucketOnDisks
from loadtests.bench.units import KIB, MIB
from rucket.model.records import Content, Extent, ObjectMetadata
from rucket.state.commands import PutObject
from tests.benchmarks.growth.server import BODY, BODY_ETAG, running_server

SCALES = (1, 10)
SETTLE_S = 0.3
KEY = "object"
_MINIO_SHARE = 100
"""MinIO gets a hundredth of the objects and versions. It rewrites all versions for each PUT."""

_VARIABLES = {
    "MINIO_KMS_SECRET_KEY": f"bench:{base64.b64encode(os.urandom(32)).decode()}",
    "MINIO_COMPRESSION_ENABLE": "on",
    "MINIO_COMPRESSION_EXTENSIONS": ".log",
    "MINIO_COMPRESSION_MIME_TYPES": "text/x-log",
    # The first scan of a new store's data would be charged to whichever requests it overlaps.
    "MINIO_SCANNER_SPEED": "slowest",
    "RUCKET__STORAGE__SCRUB__ENABLED": "false",
}


class Subject:
    """A running store, with the figures that have been measured on it."""

    def __init__(self, server, options, figures):
        self.server, self._options, self._figures = server, options, figures
        self.is_minio = isinstance(server, MinioOnDisks)
        self._latencies_s, self._numbers = [], count()
        self.s3 = self.client("s3")

    def client(self, service, session=None):
        """Returns a client that records its latencies, for the root user or for an STS session."""
        endpoint, session = self.server.endpoint, session or {}
        client = boto3.client(
            service,
            endpoint_url=endpoint.url,
            region_name=endpoint.region,
            aws_access_key_id=session.get("AccessKeyId", endpoint.access_key),
            aws_secret_access_key=session.get("SecretAccessKey", endpoint.secret_key),
            aws_session_token=session.get("SessionToken"),
            config=Config(
                signature_version="s3v4" if service == "s3" else None,
                retries={"total_max_attempts": 1},
            ),
        )
        client.meta.events.register("before-send", self.start_clock)
        client.meta.events.register("before-parse", self.stop_clock)
        return client

    def start_clock(self, **_):
        """Marks the start of a request."""
        self._sent_s = time.perf_counter()

    def stop_clock(self, **_):
        """Marks the end of a request, before the client spends any time on parsing."""
        self._latencies_s.append(time.perf_counter() - self._sent_s)

    def bucket(self, *, is_versioned=False):
        """Creates a bucket, and returns the argument that names it."""
        bucket = {"Bucket": f"bucket-{next(self._numbers)}"}
        self.s3.create_bucket(**bucket)
        if is_versioned:
            self.s3.put_bucket_versioning(**bucket, VersioningConfiguration={"Status": "Enabled"})
        return bucket

    def shrunk(self, number):
        """Applies `--shrink` to a number of objects or requests."""
        return max(number // self._options.shrink, 2)

    def upload(self, bucket, number):
        """Uploads small objects, and returns their keys."""
        Store(self.server.endpoint, bucket["Bucket"]).seed(KEY, number, len(BODY))
        return [object_key(KEY, each) for each in range(number)]

    def fill(self, bucket, number, *, has_one_key=False):
        """Writes many objects or many versions of one key, and returns their number."""
        number = self.shrunk(number // _MINIO_SHARE if self.is_minio else number)
        numbers = [0] * number if has_one_key else range(number)
        if self.is_minio and has_one_key:
            for _ in numbers:
                self.s3.put_object(**bucket, Key=object_key(KEY, 0), Body=BODY)
        elif self.is_minio:
            self.upload(bucket, number)
        else:
            self.server.servers[0].kill()
            asyncio.run(_write_directly(self.server.disks[0].parent, bucket["Bucket"], numbers))
            self.server.start(0)
        return number

    def settle(self):
        """Waits for the jobs that scan the store after a start."""

        def is_quiet():
            before_s = self.cpu_s()
            time.sleep(SETTLE_S)
            return self.cpu_s() - before_s < SETTLE_S / 10

        self.server.wait_until(is_quiet, "finish its background work")

    def measure(self, name, size, repeat_count, request):
        """Calls `request` with a running number. The first call warms up."""
        repeat_count = self.shrunk(repeat_count)
        request(repeat_count)
        time.sleep(SETTLE_S)
        self._latencies_s.clear()
        before_s = self.cpu_s()
        for number in range(repeat_count):
            request(number)
        time.sleep(SETTLE_S)
        self.record(name, size, median(self._latencies_s), (self.cpu_s() - before_s) / repeat_count)

    def record(self, name, size, latency_s, cpu_s):
        """Stores a figure. The sizes of a row are in ascending order."""
        store = self.server.endpoint.name
        log(f"{store}: {name}, {size}: {latency_s * 1000:.2f} ms, {cpu_s * 1000:.2f} CPU ms")
        self._figures[name][store].append((size, latency_s * 1000, cpu_s * 1000))

    def cpu_s(self):
        """Reads the processes' CPU clocks, because `/proc` counts only in steps of 10 ms."""
        root = psutil.Process(self.server.servers[0].pid)
        processes = root, *root.children(recursive=True)
        return sum(time.clock_gettime(~each.pid << 3 | 2) for each in processes)


async def _write_directly(directory, bucket_name, numbers):
    packed = {"segment_size_bytes": 64 * MIB}
    async with running_server(directory, 0, None, packed=packed) as server:
        bucket = await server.create_bucket(bucket_name)
        metadata = ObjectMetadata(b"", 0, len(BODY), BODY_ETAG, bucket.owner_id)
        for some in batched(numbers, 10_000, strict=False):
            await server.commit_all(
                PutObject(
                    server.new_id(),
                    bucket.bucket_id,
                    object_key(KEY, number),
                    metadata,
                    Content(extents=(Extent(blob_id, len(BODY)),)),
                    bucket_name=bucket.name,
                    versioning=bucket.versioning,
                )
                for number, blob_id in zip(some, server.write_blobs(len(some)), strict=True)
            )
            await server.node.store.flush()


def copies(store, scale):
    """Copies within a bucket. Changing the encryption forces both stores to rewrite the data."""
    s3, bucket = store.s3, store.bucket()
    source = {**bucket, "Key": KEY}

    def copy(**options):
        return lambda n: s3.copy_object(**bucket, Key=f"copy-{n}", CopySource=source, **options)

    s3.put_object(**source, Body=os.urandom(scale * 10 * KIB))
    store.measure("Copy", f"{scale * 10} KiB", 100, copy())
    s3.put_object(**source, Body=os.urandom(scale * 2 * MIB))
    size = f"{scale * 2} MiB"
    store.measure("Large copy", size, 10, copy())
    store.measure("Copy that encrypts", size, 10, copy(ServerSideEncryption="AES256"))
    target = {**bucket, "Key": "parts"}
    target["UploadId"] = s3.create_multipart_upload(**target)["UploadId"]
    half = {"CopySource": source, "CopySourceRange": f"bytes=1-{scale * MIB}"}
    store.measure(
        "Part copy of a range",
        f"{scale} MiB",
        10,
        lambda n: s3.upload_part_copy(**target, **half, PartNumber=n + 1),
    )


def deletions(store, scale):
    """Deletes batches of objects, creates batches of delete markers, and deletes the markers."""
    size, repeat_count = store.shrunk(100 * scale), 20 // scale
    markers = {}

    def delete(bucket, objects):
        result = store.s3.delete_objects(**bucket, Delete={"Objects": objects})
        assert len(result["Deleted"]) == size, result.get("Errors")
        return result["Deleted"]

    def delete_keys(number):
        batch = names[number * size : (number + 1) * size]
        markers[number] = [
            {"Key": each["Key"], "VersionId": each.get("DeleteMarkerVersionId")}
            for each in delete(bucket, [{"Key": name} for name in batch])
        ]

    for name, is_versioned in (("Batch deletion", False), ("Batch of delete markers", True)):
        bucket = store.bucket(is_versioned=is_versioned)
        names = store.upload(bucket, size * (store.shrunk(repeat_count) + 1))
        store.measure(name, f"{size:,} keys", repeat_count, delete_keys)
    store.measure(
        "Batch deletion by version",
        f"{size:,} keys",
        repeat_count,
        lambda number: delete(bucket, markers[number]),
    )


def version_listings(store, scale):
    """Lists a bucket whose keys have two versions each."""
    bucket, size = store.bucket(is_versioned=True), 100 * scale
    for _ in range(2):
        store.upload(bucket, size // 2)
    store.measure(
        "Version listing",
        f"{size:,} versions",
        100 // scale,
        lambda _: store.s3.list_object_versions(**bucket),
    )


def long_history(store, scale):
    """Uses a key that has many versions."""
    s3, bucket = store.s3, store.bucket(is_versioned=True)
    key = {**bucket, "Key": object_key(KEY, 0)}
    oldest = s3.put_object(**key, Body=BODY)["VersionId"]
    size = f"{store.fill(bucket, 10_000 * scale, has_one_key=True):,} versions"
    store.settle()
    added = {}

    def put(number):
        added[number] = s3.put_object(**key, Body=BODY)["VersionId"]

    def delete_newest(_):
        s3.delete_object(**key, VersionId=added.popitem()[1])

    for name, request in {
        "PUT": put,
        "GET of the oldest": lambda _: s3.get_object(**key, VersionId=oldest)["Body"].read(),
        "DELETE of the newest": delete_newest,
        "listing of keys": lambda _: s3.list_objects_v2(**bucket),
        "listing of folders": lambda _: s3.list_object_versions(**bucket, Delimiter="/"),
        "listing of 100": lambda _: s3.list_object_versions(**bucket, MaxKeys=100),
    }.items():
        store.measure(f"Long history: {name}", size, 50, request)


def tagging(store, scale):
    """Replaces and reads the tags of an object."""
    s3, key = store.s3, {**store.bucket(), "Key": KEY}
    s3.put_object(**key, Body=BODY)

    def put(number):
        tags = [{"Key": f"tag-{each}", "Value": f"value-{number}"} for each in range(scale)]
        s3.put_object_tagging(**key, Tagging={"TagSet": tags})

    store.measure("PutObjectTagging", f"{scale} of 10 tags", 200, put)
    store.measure(
        "GetObjectTagging", f"{scale} of 10 tags", 200, lambda _: s3.get_object_tagging(**key)
    )


def presigned(store, scale):
    """Uploads and downloads distinct objects, each with its own URL."""
    bucket, body = store.bucket(), os.urandom(scale * 10 * KIB)

    def send(method, number, body=None):
        key = {**bucket, "Key": f"{KEY}-{number}"}
        url = store.s3.generate_presigned_url(f"{method.lower()}_object", key)
        store.start_clock()
        response = pool.request(method, url, body=body)
        store.stop_clock()
        assert response.status == 200, response.data

    with urllib3.PoolManager(retries=False) as pool:
        store.measure("Presigned PUT", f"{scale * 10} KiB", 200, lambda n: send("PUT", n, body))
        store.measure("Presigned GET", f"{scale * 10} KiB", 200, lambda n: send("GET", n))


def sessions(store, scale):
    """Creates sessions with a policy, and reads distinct objects with one of them."""
    bucket, sts = store.bucket(), store.client("sts")
    keys = store.upload(bucket, store.shrunk(200) + 1)
    prefixes = [*(f"folder-{number}" for number in range(scale - 1)), KEY]
    allow = {"Effect": "Allow", "Action": "s3:GetObject"}
    statements = [allow | {"Resource": f"arn:aws:s3:::{bucket['Bucket']}/{p}/*"} for p in prefixes]
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
    role = {"RoleArn": "arn:xxx:xxx:xxx:xxxx", "RoleSessionName": "bench", "Policy": policy}
    size = f"{scale} of 10 statements"
    store.measure("AssumeRole", size, 100, lambda _: sts.assume_role(**role))
    s3 = store.client("s3", sts.assume_role(**role)["Credentials"])
    store.measure(
        "GET in a session", size, 200, lambda n: s3.get_object(**bucket, Key=keys[n])["Body"].read()
    )


@cache
def _log_lines():
    lines = (f"{n:09d} GET /path/{os.urandom(6).hex()} 200 {n % 997}\n" for n in range(1_000_000))
    return "".join(lines).encode()[: 32 * MIB]


def ranges(store, scale):
    """Reads scattered ranges of 32 MiB of log lines."""
    s3, bucket, data, size = store.s3, store.bucket(), _log_lines(), scale * 100 * KIB
    for name, key, options in (
        ("Encrypted range", "secret", {"ServerSideEncryption": "AES256"}),
        ("Compressed range", "lines.log", {}),
    ):

        def read(number, key=key):
            start = number * 7_654_321 % (len(data) - size)
            response = s3.get_object(**bucket, Key=key, Range=f"bytes={start}-{start + size - 1}")
            assert response["Body"].read() == data[start : start + size]

        s3.put_object(**bucket, Key=key, Body=data, **options)
        store.measure(name, f"{scale * 100:,} KiB", 100, read)


def restart(store, scale):
    """Kills the server after some uploads, and starts it until a GET and a PUT have succeeded."""
    bucket = store.bucket()
    size = store.fill(bucket, 100_000 * scale)
    figures = []
    for _ in range(3):
        keys = store.upload(bucket, store.shrunk(500))
        store.server.servers[0].kill()
        started_s = time.perf_counter()
        store.server.start(0)
        store.s3.get_object(**bucket, Key=keys[-1])["Body"].read()
        store.s3.put_object(**bucket, Key=KEY, Body=BODY)
        elapsed_s = time.perf_counter() - started_s
        time.sleep(10 * SETTLE_S)
        figures.append((elapsed_s, store.cpu_s()))
    store.record("Restart", f"{size:,} objects", *map(median, zip(*figures, strict=True)))


GROUPS = (
    *(copies, deletions, version_listings, tagging, presigned, sessions, ranges),
    *(long_history, restart),
)


def _server(name, folder, options):
    disk = folder / name / "data"
    disk.mkdir(parents=True)
    if name == "MinIO":
        server = MinioOnDisks(folder, [[disk]], program=options.minio)
    else:
        program = options.baseline if name == BASELINE else None
        server = RucketOnDisks(folder, [[disk]], name=name, program=program)
    server.servers[0].environment = {**server.servers[0].environment, **_VARIABLES}
    return server


def _measure(options, folder):
    figures = defaultdict(lambda: defaultdict(list))
    for name in ["Rucket", *(n for n in ("MinIO", BASELINE) if getattr(options, n.lower()))]:
        with _server(name, folder, options) as server:
            store = Subject(server, options, figures)
            for group in GROUPS:
                for scale in SCALES if re.search(options.only, group.__name__) else ():
                    group(store, scale)
    rows = [
        _row(name, dict(zip(stores, cells, strict=True)))
        for name, stores in figures.items()
        for cells in zip(*stores.values(), strict=True)
    ]
    return Result("Other operations", [table_of("Other operations", rows)])


def _row(name, stores):
    size, latency_ms, cpu_ms = stores.pop("Rucket")
    row = {"Operation": name, "Size": size, "ms": latency_ms, "CPU ms": cpu_ms}
    for peer, (peer_size, peer_latency_ms, peer_cpu_ms) in stores.items():
        row["Size"] += "" if peer_size == size else f" ({peer}: {peer_size.split()[0]})"
        row |= {f"{peer} ms": peer_latency_ms, f"{peer} CPU ms": peer_cpu_ms}
        row[f"CPU × {peer}"] = cpu_ms / peer_cpu_ms  # noqa: RUF001
    return row


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.operations", __doc__, ["minio", BASELINE])
    names = ", ".join(group.__name__ for group in GROUPS)
    parser.add_argument("--only", default="", metavar="PATTERN", help=f"select among: {names}")
    parser.add_count("--shrink", 1, "divide the numbers of objects and requests by N")
    sys.exit(parser.run(_measure))
