"""A PUT that skips the read barrier still obeys every change acknowledged before it."""

from __future__ import annotations

import json
from dataclasses import replace
from functools import partial

import pytest

from rucket.model.errors import CommitUnknownError
from rucket.service.commits import new_commit_id
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.state.commands import ChangeClusterNode, PutObject
from rucket.wire.app import make_app
from rucket.wire.s3.protocol.put_guard import PROVISIONAL_BODY_BYTES_MAX
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.fakes import ALICE, BOB, Node
from tests.unit.in_process_client import Client
from tests.unit.service.encryption.keys import ring
from tests.unit.wire.encryption_requests import AES256, HEADER

INLINE, BLOB, LARGE = b"tiny", bytes(range(256)) * 100, bytes(range(256)) * 5000
BOB_MAY_WRITE = json.dumps(
    {
        "Statement": {
            "Effect": "Allow",
            "Principal": {"CanonicalUser": BOB.canonical_id},
            "Action": "s3:PutObject",
            "Resource": "arn:aws:s3:::bucket/*",
        }
    }
).encode()


class LaggingNode(FakeCluster):
    """A node that applies the changes in `missed` only at its next barrier or commit."""

    def __init__(self):
        super().__init__()
        self.node = Node()
        self.missed = []
        self.barrier_count = 0
        self.before_every_commit = None
        self.current = replace(self.node.gateway, encryption=ObjectEncryption(ring()))
        self.owner = Client(make_app(self.current), ALICE)
        application = make_app(replace(self.current, cluster=self, commits=self))
        self.alice, self.bob = Client(application, ALICE), Client(application, BOB)

    def miss(self, *request):
        self.missed.append(partial(self.owner.request, *request))

    async def _catch_up(self):
        while self.missed:
            await self.missed.pop(0)()

    async def read_barrier(self):
        self.barrier_count += 1
        await self._catch_up()

    async def commit(self, command):
        await self._catch_up()
        if self.before_every_commit:
            await self.before_every_commit()
        return await self.node.commits.commit(command)

    async def add_node(self):
        command = ChangeClusterNode(new_commit_id(self.current), "four", address="four:9002")
        await self.node.commits.commit(command)

    @property
    def puts(self):
        return [each for each in self.node.commits.commands if isinstance(each, PutObject)]


async def node_with_bucket():
    node = LaggingNode()
    await node.owner.request("PUT", "/bucket")
    return node


@pytest.mark.parametrize("target", ["/bucket/key", "/bucket/key?x-id=PutObject"])
async def test_a_plain_put_needs_no_barrier_and_one_command(target):
    node = await node_with_bucket()
    assert (await node.alice.request("PUT", target, BLOB)).status == 200
    assert (node.barrier_count, len(node.puts)) == (0, 1)


@pytest.mark.parametrize(
    ("target", "size_bytes", "headers"),
    [
        ("/bucket/new", 1, {"if-none-match": "*"}),
        ("/bucket/new", 0, {"x-amz-copy-source": "/bucket/key"}),
        ("/bucket/key?acl", 0, {"x-amz-acl": "private"}),
        ("/bucket/new", PROVISIONAL_BODY_BYTES_MAX + 1, {}),
    ],
)
async def test_a_put_that_reads_objects_or_is_large_waits_for_a_barrier(
    target, size_bytes, headers
):
    node = await node_with_bucket()
    node.miss("PUT", "/bucket/key", INLINE)
    assert (await node.alice.request("PUT", target, bytes(size_bytes), headers)).status == 200
    assert node.barrier_count == 1


@pytest.mark.parametrize("body", [b"", INLINE, BLOB, LARGE], ids=len)
async def test_a_missed_revocation_refuses_the_put_and_leaves_nothing(body):
    node = await node_with_bucket()
    await node.owner.request("PUT", "/bucket?policy", BOB_MAY_WRITE)
    node.miss("DELETE", "/bucket?policy")

    assert (await node.bob.request("PUT", "/bucket/key", body)).status == 403
    assert (await node.owner.request("HEAD", "/bucket/key")).status == 404
    assert not node.node.blobs.blobs


async def test_a_revocation_during_an_upload_refuses_it_on_a_single_server_too():
    node = await node_with_bucket()
    await node.owner.request("PUT", "/bucket?policy", BOB_MAY_WRITE)
    node.miss("DELETE", "/bucket?policy")
    bob = Client(make_app(replace(node.current, commits=node)), BOB)

    assert (await bob.request("PUT", "/bucket/key", LARGE)).status == 403
    assert not node.node.blobs.blobs


async def test_a_denial_is_explained_by_the_current_policy():
    node = await node_with_bucket()
    statement = {**json.loads(BOB_MAY_WRITE)["Statement"], "Effect": "Deny", "Principal": "*"}
    old, new = (json.dumps({"Statement": {**statement, "Sid": sid}}).encode() for sid in "AB")
    await node.owner.request("PUT", "/bucket?policy", old)
    node.miss("PUT", "/bucket?policy", new)

    answer = await node.alice.request("PUT", "/bucket/key", b"", {"x-rucket-explain": "true"})

    assert json.loads(dict(answer.headers)["x-rucket-denial"])["statement"] == "B"


async def test_a_missed_grant_or_bucket_is_not_a_reason_to_refuse():
    node = await node_with_bucket()
    node.miss("PUT", "/bucket?policy", BOB_MAY_WRITE)
    assert (await node.bob.request("PUT", "/bucket/key", BLOB)).status == 200
    node.miss("PUT", "/new")
    assert (await node.alice.request("PUT", "/new/key", BLOB)).status == 200
    assert (await node.alice.request("PUT", "/missing/key", BLOB)).status == 404


@pytest.mark.parametrize("body", [b"", INLINE, BLOB, LARGE], ids=len)
async def test_a_missed_encryption_default_encrypts_the_object(body):
    node = await node_with_bucket()
    node.miss("PUT", "/bucket?encryption", AES256)

    written = await node.alice.request("PUT", "/bucket/key", body)

    read = await node.owner.request("GET", "/bucket/key")
    assert (written.headers[HEADER], read.headers[HEADER]) == ("AES256", "AES256")
    assert (read.body, read.headers["etag"]) == (body, written.headers["etag"])
    assert len(node.node.blobs.blobs) == (len(body) > len(INLINE))
    assert body not in node.node.blobs.blobs.values()


async def test_a_missed_recreation_puts_the_object_into_the_new_locked_bucket():
    node = await node_with_bucket()
    node.miss("DELETE", "/bucket")
    node.miss("PUT", "/bucket", b"", {"x-amz-bucket-object-lock-enabled": "true"})

    written = await node.alice.request("PUT", "/bucket/key", BLOB)

    read = await node.owner.request("GET", "/bucket/key")
    assert read.body == BLOB
    assert read.headers["x-amz-version-id"] == written.headers["x-amz-version-id"]


async def test_only_a_missed_membership_change_stores_the_body_again():
    node = await node_with_bucket()
    node.miss("PUT", "/other")
    await node.alice.request("PUT", "/bucket/first", BLOB)
    node.missed.append(node.add_node)
    await node.alice.request("PUT", "/bucket/second", BLOB)

    first, first_again, second, second_again = (put.content for put in node.puts)
    assert first == first_again
    assert second != second_again
    assert len(node.node.blobs.blobs) == 2
    assert (await node.owner.request("GET", "/bucket/second")).body == BLOB


async def test_constant_changes_cost_a_put_one_more_command():
    node = await node_with_bucket()
    node.before_every_commit = partial(node.owner.request, "PUT", "/bucket?policy", BOB_MAY_WRITE)
    await node.before_every_commit()

    assert (await node.bob.request("PUT", "/bucket/key", BLOB)).status == 200
    assert len(node.puts) <= 2


async def test_an_unknown_outcome_of_the_second_command_keeps_the_blob():
    node = await node_with_bucket()

    async def fail_second():
        if node.puts:
            raise CommitUnknownError("the node process was killed")

    node.miss("PUT", "/other")
    node.before_every_commit = fail_second

    assert (await node.alice.request("PUT", "/bucket/key", BLOB)).status == 503
    assert list(node.node.blobs.blobs.values()) == [BLOB]


async def test_changes_to_objects_leave_the_epoch_unchanged():
    node = await node_with_bucket()
    before = node.node.index.read(authorization_epoch)
    await node.owner.request("PUT", "/bucket/key", BLOB)
    await node.owner.request("POST", "/bucket/key?uploads")
    await node.owner.request("DELETE", "/bucket/key")

    assert node.node.index.read(authorization_epoch) == before != 0
