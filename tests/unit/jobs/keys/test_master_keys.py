"""The activation, counting and retirement of master keys."""

from __future__ import annotations

import math
import random
from collections import Counter
from dataclasses import replace

import pytest

from rucket.jobs.keys import key_rotation
from rucket.jobs.keys.master_key_watch import MasterKeyWatch
from rucket.model.errors import CommitUnknownError, CorruptionError, ServiceUnavailable
from rucket.model.messages.comparison_messages import PassReport
from rucket.model.objects.encryption import decode_encryption_record
from rucket.model.records import NULL_VERSION, Content, MultipartUpload, NodeState, ObjectMetadata
from rucket.observe.metrics.job_metrics import RotationMetrics
from rucket.observe.metrics.master_key_metrics import MasterKeyMetrics
from rucket.ports.index import Table
from rucket.service.admin.master_keys import confirmed_state, list_master_keys
from rucket.service.encryption.object_encryption import NO_ENCRYPTION, ObjectEncryption
from rucket.service.geo.comparison.notes import PAIRS, PairState, commit_notes
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.service.health.health_checks import HealthChecks
from rucket.service.s3.copy_encryption import encrypt_upload
from rucket.service.s3.multipart import UploadName, create_upload
from rucket.service.settings_checks.active_key import with_active_key
from rucket.state import commands as c
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.keys.master_key_usage import KeyUsage, key_usage, put_key_usage
from rucket.state.keys.master_keys import KeyState, key_state, master_keys
from rucket.state.outcomes import Committed
from rucket.state.rows import (
    CONFLICT,
    OBJECT,
    TRANSFERS_ID,
    UPLOAD,
    object_row_key,
)
from rucket.state.rules.encryption_rules import INACTIVE_KEY
from rucket.state.versions.object_versions import find_version, name_of
from tests.unit.service.actions import find, put, read
from tests.unit.service.encryption.keys import data_key, ring
from tests.unit.service.world import OWNER_ID, World

OLD, NEW = ring(1).active.key_id, ring(2).active.key_id


class Registry(list):
    def key_ids(self):
        return list(self)

    def add(self, key_id, _now_ms):
        self.append(key_id)

    def remove(self, key_ids):
        self[:] = [each for each in self if each not in key_ids]


class Server(World):
    """A server that starts with key 1. Its watch and its job run only when a test calls them."""

    def __init__(self, version=NEWEST_CLUSTER_VERSION):
        super().__init__()
        self.registry = Registry()
        self.apply(c.RaiseClusterVersion, version)
        self.apply(c.JoinRegions, "us-east-1")
        self.versioned = self.make_bucket("versioned").bucket_id
        self.apply(c.PutBucketVersioning, self.versioned, "versioned", "Enabled")
        self.restart(1)

    def apply(self, kind, *fields, **named):
        return self.commits.apply(kind(self.random.token_bytes(16), *fields, **named))

    def restart(self, *keys, initial=b""):
        encryption = ObjectEncryption(ring(*keys), is_enabled=True)
        context = replace(self.gateway, commits=self.commits, encryption=encryption)
        self.gateway = with_active_key(context, initial)
        if encryption.key_ids[0] not in self.registry:
            self.registry.append(encryption.key_ids[0])
        self.watch = MasterKeyWatch(
            self.gateway, OldStateGuard(self.gateway), self.registry, MasterKeyMetrics()
        )
        self.job = key_rotation.rotation_job(
            self.gateway, OldStateGuard(self.gateway), RotationMetrics()
        )

    def step(self):
        self.run(self.watch.check())
        return self.run(self.job.step()).pause_s == math.inf

    def finish(self):
        assert any(self.step() for _ in range(500))

    def add_nodes(self, **keys_by_node):
        for name in keys_by_node:
            self.apply(c.ChangeClusterNode, name, "127.0.0.1:1")
        for name, key_ids in keys_by_node.items():
            self.apply(c.DeclareMasterKeys, name, key_ids)

    def metadata(self, key):
        record = ring(key).active.wrap(data_key(), self.random)
        return ObjectMetadata(self.random.token_bytes(16), 1, 0, "", OWNER_ID, encryption=record)

    def state(self, key_id):
        return self.index.read(lambda snapshot: key_state(snapshot, key_id))

    def actual_usage(self):
        with self.index.snapshot() as snapshot:

            def rows(table, codec):
                return [codec.decode(row[1]) for row in snapshot.scan(table, b"", None, 10_000)]

            found = rows(Table.OBJECTS, OBJECT) + rows(Table.OBJECT_VERSIONS, OBJECT)
            found += [each.template for each in rows(Table.UPLOADS, UPLOAD)]
            found += [each.metadata for each in rows(Table.CONFLICTS, CONFLICT)]
        records = [each.encryption for each in found if each.encryption]
        return Counter(decode_encryption_record(record).key_id for record in records)

    def write(self, kind, name, key):
        """Adds a row of the given kind without passing through the gateway."""
        plain, metadata = self.bucket.bucket_id, self.metadata(key)
        match kind:
            case "object":
                return self.apply(c.PutObject, plain, name, metadata, Content())
            case "version":
                fields = self.versioned, name, metadata, Content()
                return self.apply(c.PutObject, *fields, versioning="Enabled")
            case "conflict":
                fields = plain, "bucket", f"lost-{name}", metadata, Content()
                return self.apply(c.MergeVersion, *fields, winner=NULL_VERSION)
            case _:
                bucket_id = plain if kind == "upload" else TRANSFERS_ID
                upload = MultipartUpload(b"", 0, OWNER_ID, metadata)
                return self.apply(c.CreateMultipartUpload, bucket_id, name, upload)

    def newest(self, bucket_id, name):
        found = self.index.read(lambda snapshot: find_version(snapshot, bucket_id, name, None))
        return found and name_of(found[0])

    def rename(self, source, target):
        plain = self.bucket.bucket_id
        if version := self.newest(plain, source):
            fields = plain, source, version, target, self.newest(plain, target)
            outcome = self.apply(c.RenameObject, *fields, 0, "bucket", 0, "", OWNER_ID)
            assert isinstance(outcome, Committed)


KINDS = ("object", "version", "conflict", "upload", "transfer")


@pytest.fixture(autouse=True)
def _small_steps(monkeypatch):
    monkeypatch.setattr(key_rotation, "ROWS_PER_STEP", 3)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(12))
def test_a_key_is_retired_only_when_no_row_uses_it_although_rows_move(seed):
    server, rng, names = Server(version=5), random.Random(seed), "abcdefghijkl"
    for name in names:
        for kind in KINDS:
            assert isinstance(server.write(kind, name, 1), Committed)
    server.apply(c.RaiseClusterVersion, NEWEST_CLUSTER_VERSION)
    server.restart(2, 1)

    for _ in range(120):
        server.step()
        name, other = rng.sample(names, 2)
        server.rename(name, other + rng.choice(("", "x")))
        version = server.newest(server.versioned, name) if rng.random() < 0.6 else None
        server.apply(c.DeleteObject, server.versioned, name, versioning="Enabled", version=version)
        if rng.random() < 0.3:
            server.write(rng.choice(KINDS), other, rng.choice((1, 2, 2)))
        usage, actual = server.index.read(key_usage), server.actual_usage()
        assert usage.uncounted_from is not None or usage.row_counts == actual
        if actual[OLD]:
            assert server.state(OLD) is not KeyState.UNUSED
            assert OLD in server.registry
    server.finish()

    assert list(server.actual_usage()) == server.registry == [NEW]


def test_an_object_that_is_renamed_behind_the_scan_is_rewrapped():
    server = Server()
    for name in "bcdefgz":
        server.run(put(server, name, b"data"))
    server.finish()
    server.restart(2, 1)
    server.step()

    server.rename("z", "a")
    server.finish()
    server.restart(2)

    assert server.run(read(server, "a")) == b"data"


@pytest.mark.parametrize("kind", KINDS)
def test_a_late_command_cannot_use_a_retired_key(kind):
    server = Server()
    server.restart(2, 1)
    server.finish()

    assert server.write(kind, "late", 1) == INACTIVE_KEY
    assert not server.actual_usage()


def test_a_put_succeeds_although_its_key_is_retired_during_the_commit():
    server = Server()
    server.finish()
    server.restart(2, 1)
    server.commits.before = lambda _: server.apply(c.DeclareMasterKeys, "", (NEW, OLD))

    server.run(put(server, "late", b"x" * 5000))

    assert server.actual_usage() == {NEW: 1}
    assert server.run(read(server, "late")) == b"x" * 5000


def test_a_merge_of_a_known_version_may_carry_another_regions_key():
    server = Server()
    server.finish()
    server.run(put(server, "key", b"data"))
    local = find(server, "key")
    foreign = server.metadata(9).encryption
    sent = ObjectMetadata(local.version_id, local.hlc, 4, "", OWNER_ID, encryption=foreign)

    outcome = server.apply(
        c.MergeVersion, server.bucket.bucket_id, "bucket", "key", sent, Content()
    )

    assert isinstance(outcome, Committed)
    assert server.actual_usage() == {OLD: 1}


def test_a_key_is_not_used_until_it_is_the_first_key_of_every_node():
    server = Server()
    server.add_nodes(one=(OLD,), two=(OLD,), three=(OLD,))
    server.restart(2, 1)
    for name in ("one", "two", "three"):
        server.run(put(server, name, b"data"))
        server.run(server.job.step())
        assert server.write("object", "early", 2) == INACTIVE_KEY
        server.apply(c.DeclareMasterKeys, name, (NEW, OLD))

    server.run(put(server, "after", b"data"))

    assert server.actual_usage() == {OLD: 3, NEW: 1}


def test_a_part_copy_encrypts_its_upload_with_the_active_key_during_a_rotation():
    server = Server()
    server.add_nodes(one=(OLD,), two=(OLD,))
    server.run(put(server, "source", b"data"))
    template = ObjectMetadata(bytes(16), 0, 0, "", OWNER_ID)
    creation = create_upload(
        server.gateway, server.bucket, "copy", template, "", None, NO_ENCRYPTION
    )
    name = UploadName(server.bucket, "copy", server.run(creation))
    server.restart(2, 1)
    server.apply(c.DeclareMasterKeys, "one", (NEW, OLD))

    server.run(encrypt_upload(server.gateway, name, find(server, "source")))

    assert server.actual_usage() == {OLD: 2}


def test_activation_waits_for_an_absent_node_until_it_is_removed():
    server = Server()
    server.add_nodes(one=(OLD,), two=(OLD,), three=(OLD,))
    for name in ("one", "two", "three"):
        server.apply(c.DeclareMasterKeys, name, (NEW, OLD), ("absent",))
    assert server.state(NEW) is KeyState.PENDING

    for state, expected in ((NodeState.MEMBER, OLD), (NodeState.GONE, NEW)):
        server.apply(c.ChangeClusterNode, "absent", "127.0.0.1:1", state=state)
        server.apply(c.DeclareMasterKeys, "one", (NEW, OLD), ("absent",))
        assert server.index.read(master_keys).active == expected


def test_nodes_that_disagree_from_the_start_use_their_common_key():
    server = Server()
    server.add_nodes(one=(NEW, OLD), two=(OLD,), three=(OLD,))

    assert server.index.read(master_keys).active == OLD


def test_nothing_is_encrypted_while_a_node_has_no_key():
    server = Server()
    server.add_nodes(one=(OLD,), two=(), three=(OLD,))

    with pytest.raises(ServiceUnavailable, match="not active on all nodes"):
        server.run(put(server, "key", b"x" * 5000))
    assert server.is_at_rest()


def test_a_node_without_a_key_that_its_peers_use_is_not_ready():
    server = Server()
    server.add_nodes(one=(NEW,), two=(NEW,), three=(NEW,))
    assert not server.run(HealthChecks(server.gateway).is_ready())

    server.restart(2)

    assert server.run(HealthChecks(server.gateway).is_ready())


def test_a_key_that_was_removed_too_early_is_reported_and_can_be_put_back(caplog):
    server = Server()
    server.run(put(server, "key", b"data"))
    server.registry.clear()
    server.restart(2)
    server.finish()
    old = server.run(list_master_keys(server.gateway)).keys[1]
    assert (old.state, old.rows, old.missing_on) == ("in-use", 1, ("this server",))
    assert f"master key {OLD.hex()}, which this node does not have" in caplog.text
    assert server.run(HealthChecks(server.gateway).is_ready())

    server.restart(2, 1)
    server.finish()

    assert server.actual_usage() == {NEW: 1}


def test_a_key_is_not_retired_until_the_log_is_durable():
    def fail():
        raise CommitUnknownError("timeout")

    server = Server()
    server.restart(2, 1)
    server.commits.before_sync = fail

    with pytest.raises(CommitUnknownError):
        server.finish()
    assert OLD in server.registry


def test_a_corrupt_row_leaves_the_usage_unknown_and_does_not_reach_the_state_machine():
    server = Server()
    with server.index.transaction() as transaction:
        transaction.put(Table.OBJECTS, object_row_key(1, "corrupt"), b"\x01\xc1")
    server.restart(2, 1)

    with pytest.raises(CorruptionError):
        server.finish()

    assert isinstance(server.commits.commands[-1], c.DeclareMasterKeys)
    assert server.run(confirmed_state(server.gateway, OLD)) is not KeyState.UNUSED


def test_counters_that_include_lost_rows_are_rebuilt():
    server = Server()
    server.run(put(server, "key", b"data"))
    server.finish()
    with server.index.transaction() as transaction:
        put_key_usage(transaction, KeyUsage({OLD: 5}, None))
    server.restart(2, 1)

    server.finish()

    assert server.index.read(key_usage) == KeyUsage({NEW: 1}, None)


def test_a_key_is_not_unused_while_a_node_would_refuse_to_start_without_it():
    server = Server()
    server.add_nodes(one=(NEW, OLD), two=(NEW, OLD), three=(NEW, OLD))
    server.apply(c.CountMasterKeyUsage, b"", 10)

    for required, expected in (((OLD, NEW), "retiring"), ((NEW,), "unused")):
        server.apply(c.DeclareMasterKeys, "two", (NEW, OLD), required=required)
        assert server.state(OLD) == expected


def test_a_key_is_not_retired_while_the_region_may_have_old_state():
    server = Server()
    server.finish()
    server.write("object", "key", 1)
    old_id, compared = ring(1).active.key_id, PairState(inbound=PassReport(1, 1, b"", (b"", b"")))
    server.run(commit_notes(server.gateway, PAIRS["former-peer"].update(compared)))
    server.restart(2, 1)

    server.finish()
    server.step()
    assert server.state(old_id) is KeyState.RETIRING
    assert [each.reason for each in server.job.holds()] == ["regions-unconfigured"]

    server.run(commit_notes(server.gateway, PAIRS["former-peer"].update(PairState())))
    server.step()
    assert (server.state(old_id), server.job.holds()) == (KeyState.UNUSED, [])
