"""Every operation, by everybody, under policies and ACLs of each kind: who may is served, who may
not is refused and changes nothing.

What an operation takes is written down here from S3's API Reference ("Permissions" on the page of
each operation), and who has it is asked of the naive evaluator.
"""

from __future__ import annotations

import copy
import json
from typing import TYPE_CHECKING, Any, NamedTuple

import pytest

from rucket.ports.index import Table
from rucket.service.authorization.required_actions import OPERATIONS
from rucket.wire.s3 import routing
from tests.unit.fakes import ALICE, BOB, ROOT
from tests.unit.service.authorization import reference
from tests.unit.service.authorization.reference import ALL_USERS, Caller
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.s3.sample_operations import Operation, of_object, sample_operations
from tests.unit.wire.user_below import PLACES, user_below

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from tests.unit.in_process_client import Answer, Client


class Guard(NamedTuple):
    """What a bucket and its objects have that decides."""

    policy: tuple[tuple[str, tuple[str, ...]], ...] = ()
    acl: str = "private"


def _guards(operation: Operation) -> Iterator[Guard]:
    """Policies and ACLs that differ in what they say of an operation."""
    actions = tuple(dict.fromkeys(action for action, _ in operation.needs))
    yield Guard()
    yield Guard(acl="public-read-write")
    yield Guard(policy=(("Allow", actions),))
    yield Guard(policy=(("Allow", ("s3:*",)), ("Deny", actions[-1:])))
    yield Guard(policy=(("Deny", actions[:1]),), acl="public-read-write")
    if len(actions) > 1:
        yield Guard(policy=(("Allow", actions[:1]),))
        yield Guard(policy=(("Allow", actions[1:]),))


def _policy(guard: Guard) -> dict[str, Any] | None:
    if not guard.policy:
        return None
    resources = ["arn:aws:s3:::bucket", "arn:aws:s3:::bucket/*"]
    statements = [
        {"Effect": effect, "Principal": "*", "Action": list(actions), "Resource": resources}
        for effect, actions in guard.policy
    ]
    return {"Version": "2012-10-17", "Statement": statements}


class _World:
    """A bucket of Alice's with an object of hers, one of Bob's, and an upload of hers. It can be
    put back to how it was.
    """

    def __init__(self) -> None:
        self.setting = Setting()
        self.clients = {
            "alice": self.setting.alice,
            "bob": self.setting.bob,
            "root": self.setting.root,
            "nobody": self.setting.nobody,
        }

    async def build(self) -> list[Operation]:
        """Makes it, and all operations on it."""
        alice, bob = self.setting.alice, self.setting.bob
        locked = {"x-amz-bucket-object-lock-enabled": "true", "x-amz-acl": "public-read-write"}
        await _done(alice, "PUT", "/bucket", headers=locked)
        await _done(alice, "PUT", "/other", headers=locked)
        written = {
            "mine": await _done(alice, "PUT", "/bucket/mine", b"data"),
            "theirs": await _done(bob, "PUT", "/bucket/theirs", b"data"),
        }
        started = await _done(alice, "POST", "/bucket/upload?uploads")
        upload_id = started.xml.findtext("UploadId", "")
        await _done(alice, "PUT", f"/bucket/upload?uploadId={upload_id}&partNumber=1", b"data")
        self.keep()
        versions = {key: answer.headers["x-amz-version-id"] for key, answer in written.items()}
        return list(sample_operations(upload_id, versions))

    def keep(self) -> None:
        """Has `guard` begin with what is there now."""
        self._index = copy.deepcopy(vars(self.setting.node.index))

    async def guard(self, guard: Guard) -> None:
        """As it was, under these."""
        vars(self.setting.node.index).update(copy.deepcopy(self._index))
        alice, bob, acl = self.setting.alice, self.setting.bob, {"x-amz-acl": guard.acl}
        await _done(bob, "PUT", "/bucket/theirs?acl", headers=acl)
        await _done(alice, "PUT", "/bucket/mine?acl", headers=acl)
        await _done(alice, "PUT", "/bucket?acl", headers=acl)
        policy = _policy(guard)
        if policy is not None:
            await _done(alice, "PUT", "/bucket?policy", json.dumps(policy).encode())

    def rows(self) -> object:
        """All that a request could have changed."""
        index = self.setting.node.index
        return [
            index.scan(table, b"", None, 1000) for table in Table if table is not Table.OUTCOMES
        ]


async def _done(
    client: Client,
    method: str,
    target: str,
    body: bytes = b"",
    headers: Mapping[str, str] | None = None,
) -> Answer:
    answer = await client.request(method, target, body, headers)
    assert answer.status < 300, answer.body
    return answer


def _may(operation: Operation, guard: Guard, who: str) -> bool:
    """Whether S3's documentation lets somebody do this."""
    if (operation.name, who) == ("PutBucketReplication", "nobody"):
        return False  # An anonymous client cannot pass a role.
    caller = Caller()
    if who != "nobody":
        user = {"alice": ALICE, "bob": BOB, "root": ROOT}[who]
        caller = Caller(user.canonical_id, "9" * 12, user.name)
    public = [(ALL_USERS, "READ"), (ALL_USERS, "WRITE")] if guard.acl != "private" else []
    owner = ALICE.canonical_id
    bucket = reference.Bucket("bucket", owner, public, _policy(guard))
    things = {
        "mine": reference.Thing(owner, public),
        "theirs": reference.Thing(BOB.canonical_id, public),
    }
    return all(
        reference.is_allowed(
            reference.Question(caller, action, key or None, {}), bucket, things.get(key)
        )
        for action, key in operation.needs
    )


def _is_refused(answer: Answer) -> bool:
    if b"<Code>InvalidObjectState</Code>" in answer.body:
        return False  # it isn't archived, which isn't about who asks
    return answer.status == 403 or b"<Code>AccessDenied</Code>" in answer.body


async def _check(world: _World, operation: Operation) -> int:
    count = 0
    for guard in _guards(operation):
        await world.guard(guard)
        before, saved = world.rows(), copy.deepcopy(vars(world.setting.node.index))
        for who, client in world.clients.items():
            answer = await client.request(
                operation.method, operation.target, operation.body.encode(), operation.headers
            )
            case = (operation, guard, who, answer.status, answer.body)
            assert _is_refused(answer) != _may(operation, guard, who), case
            assert not _is_refused(answer) or world.rows() == before, case
            assert answer.status < 400 or _is_refused(answer) or _is_unconfigured(answer), case
            vars(world.setting.node.index).update(copy.deepcopy(saved))
            count += 1
    return count


def _is_unconfigured(answer: Answer) -> bool:
    """Whether it is the answer for a bucket or an object that lacks what was asked for."""
    expected = (
        "NotFoundError",
        "NoSuchConfiguration",
        "NoSuchCORSConfiguration",
        "NoSuchLifecycleConfiguration",
    )
    expected += ("NoSuchBucketPolicy", "NoSuchPublicAccessBlockConfiguration", "NoSuchTagSet")
    expected += ("NoSuchWebsiteConfiguration", "NoSuchObjectLockConfiguration", "BucketNotEmpty")
    expected += ("OperationNotImplemented", "NotImplemented")
    expected += ("InvalidBucketState",)  # objects with versions can't be renamed
    expected += ("InvalidObjectState",)
    return answer.error_code.endswith(expected)


@pytest.mark.thorough
async def test_whoever_may_is_served_and_nobody_else() -> None:
    """All operations on buckets and objects."""
    world = _World()
    operations = await world.build()
    assert sum([await _check(world, operation) for operation in operations]) > 1000


_ALL = "arn:aws:s3:::bucket*"


def _statement(effect: str, need: tuple[str, str]) -> dict[str, Any]:
    """About nothing but what an operation takes."""
    action, key = need
    resource = f"arn:aws:s3:::bucket/{key}" if key else "arn:aws:s3:::bucket"
    return {"Effect": effect, "Action": action, "Resource": resource}


def _own_policies(operation: Operation) -> Iterator[tuple[list[dict[str, Any]], bool]]:
    """Statements of a user's policy, and whether they allow an operation."""
    allowing = [_statement("Allow", need) for need in operation.needs]
    yield [{"Effect": "Allow", "Action": "s3:GetObjectTorrent", "Resource": _ALL}], False
    yield allowing, True
    for position, need in enumerate(operation.needs):
        everything = {"Effect": "Allow", "Action": "s3:*", "Resource": _ALL}
        yield [everything, _statement("Deny", need)], False
        if len(allowing) > 1:
            yield allowing[:position] + allowing[position + 1 :], False


def _described() -> Iterator[Operation]:
    """What makes an object and says more of it, which takes more of users below an account."""
    lock = {
        "x-amz-object-lock-mode": "GOVERNANCE",
        "x-amz-object-lock-retain-until-date": "2030-01-01T00:00:00Z",
    }
    copied = {"x-amz-copy-source": "/bucket/mine"}
    for headers, action in (
        ({"x-amz-tagging": "a=b"}, "PutObjectTagging"),
        ({"x-amz-acl": "public-read"}, "PutObjectAcl"),
        ({"x-amz-grant-read": f"id={BOB.canonical_id}"}, "PutObjectAcl"),
        (lock, "PutObjectRetention"),
        ({"x-amz-object-lock-legal-hold": "ON"}, "PutObjectLegalHold"),
        ({"x-amz-acl": "private"}, ""),
        ({"x-amz-acl": "bucket-owner-read"}, ""),
        ({"x-amz-acl": "bucket-owner-full-control"}, ""),
        ({"x-amz-acl": "authenticated-read"}, "PutObjectAcl"),
        ({"x-amz-tagging": ""}, ""),
        ({"if-none-match": "*"}, ""),
    ):
        actions = f"PutObject {action}"
        yield of_object("PutObject", "PUT", "new", "", actions, "data", headers)
        yield of_object("CreateMultipartUpload", "POST", "new", "?uploads", actions, "", headers)
        copying = of_object("CopyObject", "PUT", "new", "", actions, "", {**headers, **copied})
        yield copying._replace(needs=(*copying.needs, ("s3:GetObject", "mine")))


@pytest.mark.thorough
@pytest.mark.parametrize("place", PLACES)
async def test_an_iam_user_may_do_exactly_what_a_policy_allows(place: str) -> None:
    world = _World()
    operations = await world.build()
    below = await user_below(world.setting)
    world.keep()
    await world.guard(Guard())
    for operation in [*operations, *_described()]:
        for statements, allows in _own_policies(operation):
            await below.grant(place, *statements)
            before = world.rows()
            answer = await below.client.request(
                operation.method, operation.target, operation.body.encode(), operation.headers
            )
            case = (operation, statements, answer.status, answer.body)
            expected = allows and _may(operation, Guard(), "alice")
            assert _is_refused(answer) != expected, case
            if world.rows() != before:
                assert expected, case
                await world.guard(Guard())


async def test_a_user_below_goes_on_with_no_upload_of_the_account_elsewhere() -> None:
    """Who has begun an upload may list and end it, but they haven't, and no policy lets them."""
    setting = Setting()
    await _done(setting.bob, "PUT", "/theirs", headers={"x-amz-acl": "public-read-write"})
    started = await _done(setting.alice, "POST", "/theirs/key?uploads")
    target = f"/theirs/key?uploadId={started.xml.findtext('UploadId', '')}"
    below = await user_below(setting)

    for method in ("GET", "DELETE"):
        assert (await below.client.request(method, target)).status == 403
    await below.may({"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::theirs/*"})
    for method in ("GET", "DELETE"):
        await _done(below.client, method, target)


async def test_every_operation_makes_sure_whose_the_bucket_is() -> None:
    """Where the client says whose it should be."""
    world = _World()
    for operation in await world.build():
        headers = {**operation.headers, "x-amz-expected-bucket-owner": "111111111111"}
        answer = await world.setting.alice.request(
            operation.method, operation.target, operation.body.encode(), headers
        )
        assert answer.status == 403, operation


def test_no_operation_is_forgotten() -> None:
    """Those that are about no bucket of somebody's yet have tests of their own."""
    routes = {route.name for table in routing._TABLE.values() for route in table.values()}
    routes |= {"CopyObject", "UploadPartCopy"}
    elsewhere = {"CreateBucket", "ListBuckets", "PostObject"}

    assert {
        operation.name for operation in sample_operations("", {"mine": ""})
    } == routes - elsewhere
    assert OPERATIONS.keys() == routes


async def test_each_key_of_a_deletion_is_decided_for_itself() -> None:
    """What may go goes, whatever becomes of the others."""
    world = _World()
    await world.build()
    policy = {
        "Effect": "Allow",
        "Principal": {"CanonicalUser": BOB.canonical_id},
        "Action": "s3:DeleteObject",
        "Resource": "arn:aws:s3:::bucket/theirs",
    }
    await _done(world.setting.alice, "PUT", "/bucket?acl", headers={"x-amz-acl": "private"})
    body = json.dumps({"Statement": policy}).encode()
    await _done(world.setting.alice, "PUT", "/bucket?policy", body)
    keys = "".join(f"<Object><Key>{key}</Key></Object>" for key in ("mine", "theirs"))
    body = f"<Delete>{keys}</Delete>".encode()

    answer = await _done(world.setting.bob, "POST", "/bucket?delete", body)

    assert answer.texts("Deleted/Key") == ["theirs"]
    assert answer.texts("Error/Key") == ["mine"]
    assert answer.texts("Error/Code") == ["AccessDenied"]
