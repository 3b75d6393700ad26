"""Measures what IAM costs, and fails if a limit is exceeded: `make bench-identity`.

A gateway and a node run in one process with a real index, as in `request_path`. All figures are CPU
time, measured in several rounds. Up to 2,000 users send requests. Each of them has an inline
policy, a managed policy, and two groups with two managed policies each. The other users share one
group and one policy, which makes the longest lists.
"""

import argparse
import asyncio
import json
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from urllib.parse import urlencode

from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result, table_of
from rucket.daemon.supervising.process import tune_memory
from rucket.model.entities import EntityWrite
from rucket.ports.index import Index
from rucket.service.authorization.decision import EMPTY_CONTEXT, Access
from rucket.service.commits import committed, new_commit_id
from rucket.service.context import ServiceContext
from rucket.service.identity import iam
from rucket.service.identity.users import find_credentials
from rucket.service.s3.buckets import head_bucket
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.commands import RaiseClusterVersion
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import find_by_name
from rucket.state.iam.user_facts import INLINE_POLICY, MEMBERSHIP, USER_ATTACHMENT
from rucket.wire.sigv4.signer import SigningCredentials
from tests.benchmarks.limits import gate_result
from tests.benchmarks.request_path import CREDENTIALS, Client, serve, signed_scope, together
from tests.unit.service.iam_population import populate

USER_TO_ROOT_MAX = 1.1
LARGE_TO_SMALL_MAX = 2.0
PAGE_MS_MAX = 50.0

_SMALL_COUNT = 10
_ACTIVE_USERS_MAX = 2000
_POLICIES_PER_GROUP = 10
_BODY = b"x" * 1024
_REQUESTS = {
    "GET 1 KiB": ("GET", "/bucket/shared/a", b""),
    "HEAD": ("HEAD", "/bucket/shared/a", b""),
    "PUT 1 KiB": ("PUT", "/bucket/shared/b", _BODY),
    "LIST": ("GET", "/bucket?list-type=2&prefix=shared%2F", b""),
}


@dataclass(frozen=True, slots=True)
class Figure:
    """A measured value and its limit."""

    name: str
    value: float
    limit: float
    detail: str = ""


@dataclass(frozen=True, slots=True)
class _Account:
    client: Client
    gateway: ServiceContext
    keys: list[SigningCredentials]


def _policy(prefix: str) -> str:
    actions = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"]
    statements = [
        {"Effect": "Allow", "Action": actions, "Resource": f"arn:aws:s3:::bucket/{prefix}/*"},
        {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": "arn:aws:s3:::bucket"},
        {"Effect": "Deny", "Action": "s3:*", "Resource": f"arn:aws:s3:::bucket/{prefix}/secret/*"},
    ]
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


async def _call(client: Client, action: str, **parameters: str) -> None:
    body = urlencode({"Action": action, **parameters}).encode()
    await client.send(signed_scope("POST", "/", body, replace(CREDENTIALS, service="iam")), body)


async def _populate(
    client: Client,
    gateway: ServiceContext,
    index: Index,
    user_count: int,
    policy_count: int,
) -> _Account:
    """Creates the identities. Active users are in the group ``g0``, which may use ``shared/``."""
    committed(
        await gateway.commits.commit(
            RaiseClusterVersion(new_commit_id(gateway), NEWEST_CLUSTER_VERSION)
        )
    )
    root = find_credentials(gateway, CREDENTIALS.access_key_id)
    assert root is not None
    account_id, group_count = root.requester.account_id, max(2, policy_count // _POLICIES_PER_GROUP)
    trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": account_id}}
    trust_policy = json.dumps({"Statement": trust})
    keys: list[SigningCredentials] = []
    active_count = min(user_count, _ACTIVE_USERS_MAX)
    with index.transaction() as rows:
        populate(rows, root.requester.canonical_id, account_id, user_count - active_count, 1, 1)
    await asyncio.to_thread(index.sync)

    async def create_policy(number: int) -> None:
        document = _policy(f"team-{number}" if number else "shared")
        await _call(client, "CreatePolicy", PolicyName=f"p{number}", PolicyDocument=document)

    async def create_group_and_role(number: int) -> None:
        await _call(client, "CreateGroup", GroupName=f"g{number}")
        for policy in (2 * number, 2 * number + 1):
            arn = f"arn:aws:iam::{account_id}:policy/p{policy}"
            await _call(client, "AttachGroupPolicy", GroupName=f"g{number}", PolicyArn=arn)
        await _call(
            client, "CreateRole", RoleName=f"r{number}", AssumeRolePolicyDocument=trust_policy
        )

    def ids_of(kind: RecordType, count: int) -> list[str]:
        with gateway.index.snapshot() as rows:
            found = [find_by_name(rows, account_id, kind, f"{kind[0]}{n}") for n in range(count)]
        return [each.record_id for each in found if each is not None]

    await together(policy_count, create_policy)
    await together(group_count, create_group_and_role)
    policies, groups = (
        ids_of(RecordType.POLICY, policy_count),
        ids_of(RecordType.GROUP, group_count),
    )

    def facts(number: int, user_id: str) -> list[EntityWrite]:
        joined = groups[0], groups[1 + number % (group_count - 1)]
        return [
            INLINE_POLICY.write(user_id, _policy(f"home-{number}").encode(), "home"),
            USER_ATTACHMENT.write(user_id, value=True, name=policies[-1 - number % policy_count]),
            *(MEMBERSHIP.write(user_id, value=True, name=group) for group in joined),
        ]

    async def create_user(number: int) -> None:
        name, own = f"u{number}", partial(facts, number)
        user = await iam.create_iam_user(gateway, root.requester, name, "/", own)
        key = await iam.add_access_key(gateway, user)
        keys.append(SigningCredentials(key.access_key_id, key.secret_access_key))

    await together(active_count, create_user)
    await asyncio.to_thread(index.sync)
    await client.request("PUT", "/bucket")
    await client.request("PUT", "/bucket/shared/a", _BODY)
    while client.is_cold():
        await asyncio.sleep(0.1)
    return _Account(client, gateway, keys)


async def _cpu_s(work: Callable[[], Awaitable[None]]) -> float:
    started_s = time.process_time()
    await work()
    return time.process_time() - started_s


async def _request_us(
    account: _Account, key: SigningCredentials, request: tuple[str, str, bytes], count: int
) -> float:
    scopes = [signed_scope(*request, key) for _ in range(count)]
    sending = partial(together, count, lambda n: account.client.send(scopes[n], request[2]))
    return await _cpu_s(sending) / count * 1e6


async def _request_figures(account: _Account, round_count: int, count: int) -> list[Figure]:
    figures = []
    for name, request in _REQUESTS.items():
        rounds = [
            [
                await _request_us(account, key, request, count)
                for key in (CREDENTIALS, account.keys[0])
            ]
            for _ in range(12 * round_count)
        ]
        # Adjacent rounds see the same load, so their ratios are steadier than their minimums.
        rounds.sort(key=lambda pair: pair[1] / pair[0])
        root_us, user_us = rounds[len(rounds) // 2]
        detail = f"{user_us:.1f} µs / {root_us:.1f} µs"
        figures.append(Figure(f"{name}, user / root", user_us / root_us, USER_TO_ROOT_MAX, detail))
    return figures


def _decision_us(account: _Account, keys: list[SigningCredentials]) -> float:
    """Returns the cost of resolving an access key and authorizing a request with it."""
    started_s = time.process_time()
    for key in keys:
        found = find_credentials(account.gateway, key.access_key_id)
        assert found is not None
        access = Access(found.requester, "s3:GetObject", "shared/a", EMPTY_CONTEXT)
        head_bucket(account.gateway, access, "bucket")
    return (time.process_time() - started_s) / len(keys) * 1e6


async def _decision_figures(small: _Account, large: _Account, round_count: int) -> list[Figure]:
    async def warm(account: _Account, _number: int) -> float:
        _decision_us(account, account.keys)
        return _decision_us(account, account.keys * (len(large.keys) // len(account.keys)))

    async def after_change(account: _Account, number: int) -> float:
        await _call(account.client, "CreateGroup", GroupName=f"change-{number}")
        return _decision_us(
            account, (account.keys * 2)[number % len(account.keys) :][:_SMALL_COUNT]
        )

    figures = []
    for name, cost_of in (("Decision", warm), ("First decision after a change", after_change)):
        rounds = [[await cost_of(each, n) for each in (small, large)] for n in range(round_count)]
        small_us, large_us = map(min, zip(*rounds, strict=True))
        detail = f"{large_us:.1f} µs / {small_us:.1f} µs"
        ratio = large_us / small_us
        figures.append(Figure(f"{name}, large / small", ratio, LARGE_TO_SMALL_MAX, detail))
    return figures


async def _page_figures(account: _Account, round_count: int) -> list[Figure]:
    root = find_credentials(account.gateway, CREDENTIALS.access_key_id)
    assert root is not None
    arn = f"arn:aws:iam::{root.requester.account_id}:policy/policy-000000"
    lists: list[tuple[str, dict[str, str]]] = [
        ("ListUsers", {}),
        ("ListUsers", {"PathPrefix": "/nobody/"}),
        ("ListGroups", {}),
        ("ListRoles", {}),
        ("ListPolicies", {}),
        ("ListPolicies", {"OnlyAttached": "true"}),
        ("ListPolicies", {"PathPrefix": "/nothing/"}),
        ("ListEntitiesForPolicy", {"PolicyArn": arn}),
        ("GetGroup", {"GroupName": "group-000000"}),
        ("ListGroupsForUser", {"UserName": "u0"}),
        ("ListAttachedUserPolicies", {"UserName": "u0"}),
        ("ListAccessKeys", {"UserName": "u0"}),
        ("GetAccountAuthorizationDetails", {}),
    ]
    pages: dict[str, Callable[[], Awaitable[None]]] = {
        " ".join([action, *more]): partial(_call, account.client, action, MaxItems="1000", **more)
        for action, more in lists
    }
    pages["GET /_admin/v1/users"] = partial(account.client.request, "GET", "/_admin/v1/users")
    return [
        Figure(
            f"{name}, ms", min([await _cpu_s(page) for _ in range(round_count)]) * 1000, PAGE_MS_MAX
        )
        for name, page in pages.items()
    ]


async def measure(
    directory: Path, user_count: int, policy_count: int, round_count: int, request_count: int = 80
) -> list[Figure]:
    """Compares an account of the given size with an account of ten users and ten policies."""
    async with serve(directory / "small") as first, serve(directory / "large") as second:
        small = await _populate(*first, _SMALL_COUNT, _SMALL_COUNT)
        large = await _populate(*second, user_count, policy_count)
        return [
            *await _request_figures(large, round_count, request_count),
            *await _decision_figures(small, large, round_count),
            *await _page_figures(large, round_count),
        ]


def _benchmark(options: argparse.Namespace, folder: Path) -> Result:
    if min(options.users, options.policies) < _SMALL_COUNT:
        parser.error(f"use at least {_SMALL_COUNT} users and {_SMALL_COUNT} policies")
    tune_memory()
    figures = asyncio.run(measure(folder, options.users, options.policies, options.rounds))
    rows = [
        {"Figure": each.name, "Value": each.value, "Limit": each.limit, "Detail": each.detail}
        for each in figures
    ]
    table = table_of("CPU time", rows, (each.value > each.limit for each in figures))
    return gate_result("Cost of IAM", [table], "No value may exceed its limit.")


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.identity", __doc__)
    parser.add_count("--users", 100_000, "number of users, at least 10")
    parser.add_count("--policies", 10_000, "number of policies, at least 10")
    parser.add_count("--rounds", 7, "repetitions of each measurement")
    sys.exit(parser.run(_benchmark))
