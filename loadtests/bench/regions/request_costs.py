"""Measures what requests cost in one of two distant regions, in time and in CPU time."""

import json
import statistics
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from itertools import count

import boto3

from loadtests.bench.clients.http_load import LoadError, Request
from loadtests.bench.clients.store import Store, object_key
from loadtests.bench.regions.distant_pairs import Sites
from loadtests.bench.servers.rucket import Rucket
from rucket_platform.reports.content import Cell
from rucket_platform.wait import poll

SIZE_BYTES = 1024
OBJECT_COUNT = 3000
ROUND_COUNT = 7
_SETTLE_S_MAX = 120.0
_QUIET_S = 1.5
"""Deletions and progress reports follow within this time, and count toward the CPU time."""

_numbers = count()


def latencies(pairs: Mapping[str, Sites], round_trip_ms: float) -> list[dict[str, Cell]]:
    """Return the median duration of each kind of request, for each store."""
    samples: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for _ in range(ROUND_COUNT):
        for name, sites in pairs.items():
            for operation, send in _requests(sites.source):
                started_s = time.monotonic()
                send()
                samples[operation][name].append(1000 * (time.monotonic() - started_s))
    rows = []
    for operation, by_store in samples.items():
        medians = [statistics.median(each) for each in by_store.values()]
        row: dict[str, Cell] = {"Request": operation}
        row |= {f"{name}, ms": median for name, median in zip(by_store, medians, strict=True)}
        if len(medians) > 1:
            row["Added round trips"] = round((medians[0] - medians[1]) / round_trip_ms, 1)
        rows.append(row)
    return rows


def _requests(store: Store) -> Iterator[tuple[str, Callable[[], object]]]:
    s3, endpoint, name = store.s3(), store.endpoint, f"cost-{next(_numbers)}"
    iam = boto3.client(
        "iam",
        endpoint_url=endpoint.url,
        region_name=endpoint.region,
        aws_access_key_id=endpoint.access_key,
        aws_secret_access_key=endpoint.secret_key,
    )
    iam.list_users()  # The first request also loads the client's model.
    denial = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{name}/none"}
    for_bucket = json.dumps({"Version": "2012-10-17", "Statement": [{**denial, "Principal": "*"}]})
    for_user = json.dumps({"Version": "2012-10-17", "Statement": [denial]})
    yield "CreateBucket", lambda: s3.create_bucket(Bucket=name)
    yield "PutBucketPolicy", lambda: s3.put_bucket_policy(Bucket=name, Policy=for_bucket)
    yield "PutObject", lambda: s3.put_object(Bucket=name, Key="key", Body=b"data")
    yield "GetObject", lambda: list(s3.get_object(Bucket=name, Key="key")["Body"])
    yield (
        "PutObjectTagging",
        lambda: s3.put_object_tagging(Bucket=name, Key="key", Tagging={"TagSet": []}),
    )
    yield "CopyObject", lambda: s3.copy_object(Bucket=name, Key="copy", CopySource=f"{name}/key")
    yield "PutObject, conditional", lambda: s3.put_object(Bucket=name, Key="copy", IfMatch="*")
    yield (
        "DeleteObject, conditional",
        lambda: s3.delete_object(Bucket=name, Key="copy", IfMatch="*"),
    )
    yield "DeleteObject", lambda: s3.delete_object(Bucket=name, Key="key")
    yield "DeleteObject, absent", lambda: s3.delete_object(Bucket=name, Key="absent")
    yield "CreateUser", lambda: iam.create_user(UserName=name)
    yield (
        "PutUserPolicy",
        lambda: iam.put_user_policy(UserName=name, PolicyName="p", PolicyDocument=for_user),
    )
    yield "CreateAccessKey", lambda: iam.create_access_key(UserName=name)
    yield "DeleteBucket", lambda: s3.delete_bucket(Bucket=name)


def cpu_times(pairs: Mapping[str, Sites], object_count: int) -> list[dict[str, Cell]]:
    """Return the median CPU time that both regions use for a plain request, for each store."""
    samples: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for _ in range(ROUND_COUNT):
        for name, sites in pairs.items():
            for operation, requests in _plain_requests(sites.source, object_count):
                samples[operation][name].append(1e6 * _cpu_s(sites, requests) / len(requests))
    rows = []
    for operation, by_store in samples.items():
        row: dict[str, Cell] = {"Request": operation}
        row |= {f"{name}, CPU µs": statistics.median(each) for name, each in by_store.items()}
        if len(by_store) > 1:
            ratios = [new / old for new, old in zip(*by_store.values(), strict=True)]
            row["Ratio"] = statistics.median(ratios)
            row["Range"] = f"{min(ratios):.2f} to {max(ratios):.2f}"
        rows.append(row)
    return rows


def _plain_requests(store: Store, object_count: int) -> Iterator[tuple[str, list[Request]]]:
    prefix, numbers = store.new_prefix("cost"), range(object_count)
    paths = [store.path(object_key(prefix, number)) for number in numbers]
    for operation in ("PUT", "PUT, overwrite"):
        yield operation, store.put_requests(prefix, numbers, SIZE_BYTES)
    for method, status in (("GET", 200), ("DELETE", 204)):
        heads = [store.signer().head(method, path) for path in paths]
        yield method, [Request(method, head, expected_status=status) for head in heads]


def _cpu_s(sites: Sites, requests: list[Request]) -> float:
    assert isinstance(sites.sender, Rucket), "only Rucket has this admin API"
    assert sites.receiver is not None, "both regions run here"
    admin, trees = sites.sender.admin(), [sites.sender.processes, sites.receiver.processes]

    def has_caught_up() -> bool:
        return not any(peer.waiting_records for peer in admin.geo_status().peers)

    before_s = sum(tree.cpu_s() for tree in trees)
    sites.source.send_all(requests)
    time.sleep(_QUIET_S)
    if not poll(has_caught_up, timeout_s=_SETTLE_S_MAX, pause_s_max=_QUIET_S):
        raise LoadError(f"replication did not catch up within {_SETTLE_S_MAX:g} s")
    return sum(tree.cpu_s() for tree in trees) - before_s
