"""Random reads of a large bucket by an IAM user, which caches of responses and rows cannot serve.

Source: IAM API Reference, "CreateUser", "PutUserPolicy" and "CreateAccessKey".
"""

import argparse
import json
import random
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from itertools import count
from pathlib import Path

import boto3

from loadtests.bench.clients.distinct_bodies import distinct_body
from loadtests.bench.clients.endpoints import Endpoint
from loadtests.bench.clients.http_load import Request, Script, run_scripts
from loadtests.bench.clients.signing import Signer
from loadtests.bench.clients.store import CONNECTION_COUNT, Store, check_content, object_key
from loadtests.bench.hardware.page_cache import load_files, resident_share
from loadtests.bench.units import KIB, format_size
from loadtests.bench.workloads.basic_workloads import VERIFY_EVERY, StagedRun
from rucket_platform.command_line import positive_int

PREFIX = "random"
UPLOAD_BATCH_COUNT = 10_000
UPLOAD_CONNECTION_COUNT = 64
SIGNED_COUNT_MAX = 100_000


@dataclass(frozen=True, slots=True)
class RandomReads:
    """Reads objects that are chosen uniformly at random.

    Only Rucket gets an IAM user. Other stores are read with the endpoint's key, which in Garage is
    an ordinary key with permissions for the bucket.
    """

    object_count: int
    size_bytes: int = KIB
    upload_connection_count: int = UPLOAD_CONNECTION_COUNT
    _readers: dict[str, Endpoint] = field(default_factory=dict, compare=False)
    _homes: dict[str, Path] = field(default_factory=dict, compare=False)
    _resident_homes: dict[str, Path] = field(default_factory=dict, compare=False)
    _residency: dict[str, list[float]] = field(default_factory=dict, compare=False)

    @property
    def name(self) -> str:
        """The workload's name in the report."""
        size = format_size(self.size_bytes)
        return f"{CONNECTION_COUNT} clients random GET {size} of {self.object_count}, IAM user"

    def watch_index(self, store_name: str, home: Path) -> None:
        """Measure before each run how much of the Rucket index below `home` is in memory."""
        self._homes[store_name] = home

    def keep_resident(self, store_name: str, home: Path) -> None:
        """Load a store's files before each run, because some kernels evict idle pages."""
        self._resident_homes[store_name] = home

    def describe_residency(self) -> list[str]:
        """Return a sentence for each watched index. A read of a cold page costs much more."""
        return [
            f"Before the runs of random reads, {min(shares):.0%} to {max(shares):.0%} of the index "
            f"of {name} was in memory."
            for name, shares in self._residency.items()
        ]

    def prepare(self, store: Store) -> None:
        """Upload the objects and create the user."""
        numbers = range(self.object_count)
        for start in numbers[::UPLOAD_BATCH_COUNT]:
            batch = numbers[start : start + UPLOAD_BATCH_COUNT]
            requests = store.put_requests(PREFIX, batch, self.size_bytes)
            store.send_all(requests, min(self.upload_connection_count, len(requests)))
        headers = store.s3().head_bucket(Bucket=store.bucket)["ResponseMetadata"]["HTTPHeaders"]
        is_rucket = headers.get("server") == "Rucket"
        self._readers[store.name] = _create_reader(store) if is_rucket else store.endpoint

    def stage(self, store: Store) -> StagedRun:
        """Sign a new random sequence of reads. A sample of the responses is verified."""
        signer = Signer(self._readers[store.name], datetime.now(UTC))
        numbers = random.Random(store.new_prefix(PREFIX)).choices(
            range(self.object_count), k=min(self.object_count, SIGNED_COUNT_MAX)
        )
        keys = [object_key(PREFIX, number) for number in numbers]
        requests = [
            Request(
                "GET",
                signer.head("GET", store.path(key)),
                expected_size=self.size_bytes,
                keep_body=position % VERIFY_EVERY == 0,
            )
            for position, key in enumerate(keys)
        ]

        if store.name in self._resident_homes:
            load_files(self._resident_homes[store.name])
        if store.name in self._homes:
            share = resident_share(self._homes[store.name] / "data" / "index" / "index.db")
            self._residency.setdefault(store.name, []).append(share)

        def script(first: int) -> Script:
            for position in count(first, CONNECTION_COUNT):
                key, request = keys[position % len(keys)], requests[position % len(keys)]
                response = yield request
                if request.keep_body:
                    expected = distinct_body(key, self.size_bytes)
                    check_content(store.name, key, response.body, expected)

        return StagedRun(
            run=lambda seconds: run_scripts(
                store.endpoint, [script(first) for first in range(CONNECTION_COUNT)], seconds
            )
        )


def add_random_reads_flag(parser: argparse.ArgumentParser) -> None:
    """Add the flag that enables the workload. It is off by default, because its upload is slow."""
    parser.add_argument(
        "--random-reads",
        type=positive_int,
        metavar="N",
        help="also read N objects at random as an IAM user, such as 200000",
    )


def random_reads_of(options: argparse.Namespace) -> list[RandomReads]:
    """Return the workload if the options enable it."""
    if not options.random_reads:
        return []
    # A server with little memory refuses the usual number of concurrent uploads.
    is_limited = getattr(options, "memory_mib", None) is not None
    connection_count = CONNECTION_COUNT if is_limited else UPLOAD_CONNECTION_COUNT
    return [RandomReads(options.random_reads, upload_connection_count=connection_count)]


def _create_reader(store: Store) -> Endpoint:
    """Create an IAM user who may only read the store's bucket."""
    endpoint, name = store.endpoint, f"{store.bucket}-reader"
    iam = boto3.client(
        "iam",
        endpoint_url=endpoint.url,
        region_name=endpoint.region,
        aws_access_key_id=endpoint.access_key,
        aws_secret_access_key=endpoint.secret_key,
        verify=str(endpoint.ca_file) if endpoint.ca_file else None,
    )
    resource = f"arn:aws:s3:::{store.bucket}/*"
    statement = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": resource}
    document = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    iam.create_user(UserName=name)
    iam.put_user_policy(UserName=name, PolicyName="read", PolicyDocument=document)
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return replace(endpoint, access_key=key["AccessKeyId"], secret_key=key["SecretAccessKey"])
