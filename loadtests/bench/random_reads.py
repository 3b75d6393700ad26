"""Compare random reads of a large bucket by an IAM user, which Rucket's caches cannot serve.

Both stores serve small reads faster than one worker of the load kit can send and verify them, so
this benchmark signs its requests in advance.
"""

import argparse
import json
import random
import sys
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from itertools import count
from pathlib import Path

import boto3

from loadtests.bench.clients.endpoints import Endpoint
from loadtests.bench.clients.http_load import Request, Script, run_scripts
from loadtests.bench.clients.store import CONNECTION_COUNT, Store, body_of, object_key
from loadtests.bench.program import BASELINE, Benchmark, log
from loadtests.bench.reporting.results import Result
from loadtests.bench.rounds import (
    Round,
    add_round_options,
    percentile,
    requests_table,
    rounds_result,
    turns,
)
from loadtests.bench.servers.deployment import Deployment
from loadtests.bench.servers.garage import Garage
from loadtests.bench.servers.rucket import Rucket
from loadtests.bench.units import KIB, MIB
from loadtests.generator.boto3_requests import boto3_request
from loadtests.generator.signing import EMPTY_SHA256

_PREFIX = "random"
_UPLOAD_CONNECTION_COUNT = 64
_SIGNED_PER_S = 40_000


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.random_reads", __doc__, ["garage", "baseline"])
    add_round_options(parser)
    parser.add_count("--objects", 200_000, "number of objects")
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    stores: list[Deployment] = [Rucket(folder)]
    if options.baseline:
        stores.append(Rucket(folder, name=BASELINE, program=options.baseline))
    if options.garage:  # No write is measured, so syncs would only prolong the upload.
        stores.append(Garage(folder, program=options.garage, syncs=False))
    row: dict[str, list[Round]] = {store.endpoint.name: [] for store in stores}
    with ExitStack() as stack:
        readers = []
        for store in map(stack.enter_context, stores):
            log(f"uploading {options.objects:,} objects to {store.endpoint.name}")
            store.store.seed(_PREFIX, options.objects, KIB, _UPLOAD_CONNECTION_COUNT)
            reader = _create_reader(store.store) if isinstance(store, Rucket) else store.endpoint
            readers.append((store, reader))
        for (store, reader), counts in turns(readers, options.rounds):
            measured = _take_turn(store, reader, options)
            row[reader.name] += [measured] if counts else []
    rows = {f"Random GET 1 KiB of {options.objects:,}, IAM user": row}
    client = "The client signs its requests in advance, with the headers of boto3."
    return rounds_result("Random reads", rows, [requests_table(rows)], client, options)


def _take_turn(store: Deployment, reader: Endpoint, options: argparse.Namespace) -> Round:
    signer, requests = reader.signer(), []
    signed_count = min(options.objects, round(_SIGNED_PER_S * options.seconds))
    for number in random.sample(range(options.objects), signed_count):
        path = store.store.path(object_key(_PREFIX, number))
        head, _ = boto3_request(
            signer,
            "GET",
            path,
            query=None,
            headers={},
            pieces=[],
            sha256=EMPTY_SHA256,
            is_tls=False,
        )
        requests.append(Request("GET", head, expected_body=body_of(number, KIB).data))

    def script(first: int) -> Script:
        return (requests[n % len(requests)] for n in count(first, CONNECTION_COUNT))

    _load_files(store.servers[0].home)
    before_s = store.processes.cpu_s()
    measured = run_scripts(reader, [*map(script, range(CONNECTION_COUNT))], options.seconds)
    cpu_s, latencies_s = store.processes.cpu_s() - before_s, measured.latencies_s
    return Round(len(latencies_s), measured.elapsed_s, cpu_s, 1000 * percentile(latencies_s, 0.99))


def _load_files(folder: Path) -> None:
    """Read a store's files into the page cache, because some kernels evict idle pages."""
    buffer = bytearray(MIB)
    for path in folder.rglob("*"):
        with suppress(OSError), path.open("rb", buffering=0) as file:
            while file.readinto(buffer):
                pass


def _create_reader(store: Store) -> Endpoint:
    """Create an IAM user who may only read the store's bucket."""
    endpoint, name = store.endpoint, f"{store.bucket}-reader"
    iam = boto3.client(
        "iam",
        endpoint_url=endpoint.url,
        region_name=endpoint.region,
        aws_access_key_id=endpoint.access_key,
        aws_secret_access_key=endpoint.secret_key,
    )
    resource = f"arn:aws:s3:::{store.bucket}/*"
    statement = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": resource}
    document = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    iam.create_user(UserName=name)
    iam.put_user_policy(UserName=name, PolicyName="read", PolicyDocument=document)
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return replace(endpoint, access_key=key["AccessKeyId"], secret_key=key["SecretAccessKey"])


if __name__ == "__main__":
    sys.exit(main())
