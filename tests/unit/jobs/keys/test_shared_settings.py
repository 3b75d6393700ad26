"""Nodes whose keys, users or shared settings differ from the store or from each other."""

from __future__ import annotations

import hashlib
from dataclasses import replace

import pytest

from rucket.config.settings import Settings
from rucket.config.shared_settings import shared_values
from rucket.jobs.keys import settings_declaration
from rucket.jobs.keys.settings_declaration import SettingsDeclaration
from rucket.model.errors import ServiceUnavailable
from rucket.model.feature_versions import SHARED_SETTINGS_VERSION
from rucket.model.hlc import LOGICAL_BITS
from rucket.model.objects.encryption import SSE_KMS
from rucket.model.records import AccessKey, Content, NodeState, ObjectMetadata, User
from rucket.model.rotating_key import rotating_key
from rucket.ports.index import Table
from rucket.ports.log import LogEntry
from rucket.service.admin.settings_problems import settings_problems
from rucket.service.encryption.key_ring import KeyOrigin, MasterKey, new_data_key
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.service.geo.serving.gate import gate_of
from rucket.service.health.health_checks import HealthChecks
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.service.identity.users import find_credentials, requester_by_id
from rucket.service.settings_checks import key_evidence
from rucket.service.settings_checks.settings_guard import (
    WrongSealingKeyError,
    guard_of,
    require_kms_key,
    with_sealing_check,
)
from rucket.service.settings_standing import CHANGE_S_MAX
from rucket.state import commands as c
from rucket.state.access.authorization_epoch import SHARED_SETTINGS, authorization_epoch
from rucket.state.apply import apply_entries
from rucket.state.keys.shared_settings import shared_settings
from rucket.state.outcomes import Committed, RecentOutcomes
from rucket.state.rows import find_user
from rucket.wire.app import make_app
from tests.unit.in_process_client import Client
from tests.unit.service.world import OWNER_ID, DirectCommits, World

NAMES = ("a", "b", "c")
SECRET, NEXT_SECRET = "s" * 32, "n" * 32
APP = {"name": "app", "access_key": "app-key", "secret_key": "app-secret", "canonical_id": "a" * 64}
RIGHT, TYPO = "main:" + "1" * 64, "main:" + "1" * 63 + "2"


class TimedCommits(DirectCommits):
    """Stamps each command with the simulated time."""

    def apply(self, command):
        self._sequence_number += 1
        hlc = (self._world.gateway.clock.wall_ms() << LOGICAL_BITS) + self._sequence_number
        entry = LogEntry(self._sequence_number, hlc, c.encode_command(command))
        with self._world.index.transaction() as transaction:
            return apply_entries([entry], transaction, RecentOutcomes(transaction))[0][1]


class Store(World):
    """Nodes on one index. A store without names is a single server, whose name is empty."""

    def __init__(self, names=NAMES, version=SHARED_SETTINGS_VERSION):
        super().__init__(version=version)
        self.commits.__class__ = TimedCommits
        self.names, self.nodes, self._declarations = names, {}, {}
        for name in names:
            self.apply(c.ChangeClusterNode, name, "127.0.0.1:1")

    def apply(self, kind, *fields, **named):
        return self.commits.apply(kind(self.random.token_bytes(16), *fields, **named))

    def start(self, *names, kms=(), cluster=None, regions=(), **auth):
        for name in names or self.names or [""]:
            peers = [f"{each}=127.0.0.1:{9000 + 2 * n}" for n, each in enumerate({*NAMES, name})]
            member = {"node_id": name, "peers": peers, "secret": SECRET} if name else {}
            settings = Settings.model_validate(
                {
                    "auth": {"access_key": "root", "secret_key": "root-secret", **auth},
                    "cluster": member | (cluster or {}),
                    "storage": {"encryption": {"kms_keys": kms}},
                }
            )
            derived = settings.cluster.derive_keys("sealing") or [bytes(32)]
            sealing_key = settings.auth.sealing_key_bytes or rotating_key(derived)
            self.run(self.tasks.sleep(1))
            service = replace(
                self.gateway.settings,
                users=settings.auth.configured_users(),
                sealing_key=sealing_key,
                started_at_ms=self.gateway.clock.wall_ms(),
                node_name=name,
                other_regions=regions,
                shared_values=shared_values(settings, sealing_key),
            )
            kms_service = settings.storage.encryption.key_service(self.random)
            encryption = ObjectEncryption(key_service=kms_service)
            node = replace(self.gateway, settings=service, encryption=encryption)
            self.nodes[name], self._declarations[name] = node, SettingsDeclaration(node)
            gate_of(node).start((), None)
            self.declare(name)
        return self

    def declare(self, name):
        declared = self.run(self._declarations[name].step())
        self.apply(c.DeclareMasterKeys, name, (), settings=declared)

    def serving(self):
        names = [name for name, it in self.nodes.items() if self.run(HealthChecks(it).is_ready())]
        assert names == [name for name, it in self.nodes.items() if not gate_of(it).is_closed()]
        return "".join(name or "server" for name in names)

    def accepting(self, access_key_id, secret):
        def accepts(node):
            try:
                found = find_credentials(node, access_key_id)
            except ServiceUnavailable:
                return False
            return found is not None and found.secret_access_key == secret

        return "".join(name or "server" for name, node in self.nodes.items() if accepts(node))

    def may_encrypt(self, name, key_name="main"):
        try:
            self.run(require_kms_key(self.nodes[name], key_name))
        except ServiceUnavailable:
            return False
        return True

    def put_encrypted(self, key, kms_key):
        settings = Settings.model_validate({"storage": {"encryption": {"kms_keys": [kms_key]}}})
        service = settings.storage.encryption.key_service(self.random)
        plain, sealed = service.generate_key("main", b"")
        origin = KeyOrigin(SSE_KMS, "main", sealed)
        record = MasterKey(plain).wrap(new_data_key(self.random), self.random, origin)
        metadata = ObjectMetadata(b"", 0, 0, "", OWNER_ID, encryption=record)
        self.apply(c.PutObject, self.bucket.bucket_id, key, metadata, Content())

    def issue_key(self, name, key_id="ISSUED"):
        node = self.nodes[name]
        self.apply(c.PutUser, User("ann", "b" * 64, "ann"), must_be_new=True)
        created_hlc = self.index.read(lambda rows: find_user(rows, "ann")).created_hlc
        sealed = sealer_of(node.settings.sealing_key).seal("secret", key_id, "ann", self.random)
        command = c.PutAccessKey(
            self.random.token_bytes(16),
            AccessKey(key_id, "ann", sealed, user_created_hlc=created_hlc),
        )
        assert isinstance(self.run(with_sealing_check(node).commits.commit(command)), Committed)

    def problems(self, name):
        found = settings_problems(self.nodes[name])
        return " ".join(f"{each.summary}. {each.description}" for each in found)


@pytest.mark.parametrize("has_objects", [False, True])
def test_a_node_with_a_mistyped_kms_key_does_not_serve_until_it_is_corrected(has_objects):
    store = Store().start(kms=[RIGHT])
    if has_objects:
        store.put_encrypted("first", RIGHT)

    store.start("c", kms=[TYPO])
    assert store.serving() == "ab"
    assert not store.run(HealthChecks(store.nodes["c"]).is_node_ready())
    assert [store.may_encrypt(name) for name in NAMES] == [True, True, False]
    assert "kms_keys[main]" in store.problems("c")
    assert "storage.encryption.kms_keys contradicts" in str(gate_of(store.nodes["c"]).refusal())

    assert store.start("c", kms=[RIGHT]).serving() == "abc"
    assert not store.problems("c")


def test_an_upgraded_store_registers_no_kms_key_that_fails_on_its_objects():
    store = Store()
    store.put_encrypted("old", RIGHT)

    store.start("a", "b", kms=[TYPO]).start("c", kms=[RIGHT])
    assert store.serving() == "c"
    assert "decrypts none of the objects" in store.problems("a")

    assert store.start("a", kms=[RIGHT]).serving() == "ac"
    assert store.may_encrypt("a")


def test_objects_from_an_earlier_typo_do_not_count_against_the_right_key():
    store = Store()
    store.put_encrypted("a-lost", TYPO)
    store.put_encrypted("b-good", RIGHT)

    assert store.start("c", kms=[TYPO]).start("a", "b", kms=[RIGHT]).serving() == "ab"


def test_a_kms_key_encrypts_nothing_until_its_trial_has_ended(monkeypatch):
    monkeypatch.setattr(key_evidence, "ROWS_PER_BATCH", 1)
    monkeypatch.setattr(settings_declaration, "BATCHES_PER_STEP", 1)
    store = Store(())
    store.put_of_blobs("a-plain", [b"data"])
    store.put_encrypted("b-encrypted", RIGHT)

    assert store.start(kms=[RIGHT]).serving() == "server"
    assert not store.may_encrypt("")

    for _ in range(5):
        store.declare("")
    assert store.may_encrypt("")


def test_a_single_server_changes_a_kms_key_only_if_no_object_needs_it():
    store = Store(()).start(kms=[TYPO])
    assert store.start(kms=[RIGHT]).serving() == "server"
    store.put_encrypted("object", RIGHT)

    assert store.start(kms=[TYPO]).serving() == ""
    assert store.start().serving() == "server"
    assert "the key is not configured" in store.problems("")
    assert store.start(kms=[RIGHT]).may_encrypt("")


def test_a_kms_key_is_added_and_removed_one_node_at_a_time():
    store = Store().start()

    assert store.start("a", kms=[RIGHT]).serving() == "abc"
    assert not store.may_encrypt("a")
    assert store.start("b", kms=[RIGHT]).serving() == "abc"
    assert [store.may_encrypt(name) for name in NAMES] == [True, True, False]
    assert store.start("c", kms=[RIGHT]).may_encrypt("c")

    for name in NAMES:
        assert store.start(name).serving() == "abc"
    assert not any(map(store.problems, NAMES))


def test_the_advice_replaces_an_unused_kms_key_while_every_node_stays_ready():
    store = Store().start(kms=[TYPO]).start("c", kms=[RIGHT])
    assert store.serving() == "ab"
    assert "remove the name from every node" in store.problems("c")

    for kms in ([], [RIGHT]):
        for name in "cba":
            assert store.start(name, kms=kms).serving() == "abc"
    assert all(map(store.may_encrypt, NAMES))
    assert not any(map(store.problems, NAMES))


def test_a_node_that_drops_a_kms_key_with_objects_does_not_serve():
    store = Store().start(kms=[RIGHT])
    store.put_encrypted("object", RIGHT)

    assert store.start("c").serving() == "ab"


def test_a_node_with_another_sealing_key_neither_serves_nor_stores_a_secret():
    store = Store().start().start("c", sealing_key="ee" * 32)

    assert store.serving() == "ab"
    assert store.index.read(shared_settings).nodes_with_wrong_keys() == {"c"}
    with pytest.raises(WrongSealingKeyError):
        store.issue_key("c")
    store.issue_key("a")


def test_a_single_server_changes_its_sealing_key_only_without_stored_keys():
    store = Store(()).start().start(sealing_key="ee" * 32)
    store.issue_key("")

    assert store.start().serving() == ""
    assert "decrypts none of the stored access keys" in store.problems("")
    with pytest.raises(WrongSealingKeyError):
        store.issue_key("", "SECOND")

    store.apply(c.DeleteAccessKey, "ann", "ISSUED")
    assert store.serving() == "server"


def test_the_cluster_secret_rotates_without_any_difference():
    store = Store().start(users=[APP])

    for secrets in (["initial", NEXT_SECRET], [NEXT_SECRET, "initial"], [NEXT_SECRET]):
        for name in NAMES:
            store.start(name, users=[APP], cluster={"active_secrets": secrets})
            assert store.serving() == store.accepting("app-key", "app-secret") == "abc"
            assert not any(map(store.problems, NAMES))


def test_a_removed_user_stops_working_on_a_node_that_still_has_it():
    store = Store().start(users=[APP])
    assert store.start("a").accepting("app-key", "app-secret") == "bc"
    epoch = store.index.read(authorization_epoch)

    assert store.start("b").accepting("app-key", "app-secret") == ""
    assert store.index.read(authorization_epoch) > epoch
    stale = store.nodes["c"]
    assert store.index.read(lambda rows: requester_by_id(stale, rows, "a" * 64)) is None
    assert store.serving() == "abc"
    assert "auth.users[app]" in store.problems("c")

    assert store.start("c", users=[APP]).serving() == "ab"
    assert store.start("c").serving() == "abc"


def test_a_user_works_once_most_nodes_have_it():
    store = Store().start()

    assert store.start("a", users=[APP]).accepting("app-key", "app-secret") == ""
    assert store.start("b", users=[APP]).accepting("app-key", "app-secret") == "ab"
    with pytest.raises(ServiceUnavailable, match=r"auth\.users"):
        find_credentials(store.nodes["c"], "app-key")


def test_a_changed_secret_replaces_the_old_secret_on_all_nodes_at_once():
    store = Store().start(users=[APP]).start("a", "b", users=[APP | {"secret_key": "new-secret"}])

    assert store.accepting("app-key", "app-secret") == ""
    assert store.accepting("app-key", "new-secret") == "ab"


@pytest.mark.parametrize("names", ["abc", "abcd", "abcde"])
def test_the_root_key_rotates_while_every_node_stays_ready(names):
    store = Store(tuple(names)).start()

    for count, name in enumerate(names, 1):
        assert store.start(name, secret_key="next-secret").serving() == names
        assert store.accepting("root", "next-secret") == names[:count]
        has_changed = count > len(names) // 2
        assert store.accepting("root", "root-secret") == ("" if has_changed else names[count:])


@pytest.mark.parametrize("key_id", ["root", "root-2"])
@pytest.mark.parametrize("path", ["/", "/_cluster/ok-to-stop"])
def test_the_last_node_of_a_rotation_responds_with_503_to_the_new_root_key(key_id, path):
    store, key = Store().start(), {"access_key": key_id, "secret_key": "next-secret"}

    def response_of_last_node():
        client = Client(make_app(store.nodes["c"]), store.nodes["a"].settings.users[0])
        client.now_ms = store.gateway.clock.wall_ms()
        return store.run(client.request("GET", path))

    store.start("a", **key)
    assert response_of_last_node().status == 403

    store.start("b", **key)
    response = response_of_last_node()
    assert response.status == 503
    assert b"auth.secret_key" in response.body
    assert store.serving() == "abc"


def test_an_old_file_does_not_bring_back_a_replaced_root_key():
    store = Store().start().start(secret_key="next-secret")

    assert store.start("c").accepting("root", "root-secret") == ""
    assert store.start("b").accepting("root", "root-secret") == "bc"


def test_a_change_that_the_other_nodes_do_not_follow_takes_the_node_out_of_service():
    store = Store().start().start("c", cluster={"fragments": "off"})
    assert store.serving() == "abc"
    assert 'The value is "off", but "8+4" is in force.' in store.problems("c")

    store.run(store.tasks.sleep(CHANGE_S_MAX))
    assert store.serving() == "ab"
    assert store.run(HealthChecks(store.nodes["c"]).is_node_ready())

    assert store.start("b", cluster={"fragments": "off"}).serving() == "abc"


@pytest.mark.parametrize(
    "wrong",
    [
        {"users": [APP]},
        {"secret_key": "other-secret"},
        {"cluster": {"level": "local"}},
        {"issuers": [{"url": "https://login.example.com", "audiences": ["rucket"]}]},
    ],
)
@pytest.mark.parametrize("order", ["abc", "cab"])
def test_a_node_that_differs_from_the_start_does_not_serve(wrong, order):
    store = Store()
    for name in order:
        store.start(name, **(wrong if name == "c" else {}))

    assert store.serving() == "ab"
    assert "Node c does not serve" in store.problems("c")
    assert store.accepting("app-key", "app-secret") == store.accepting("root", "other-secret") == ""


def test_nodes_without_any_majority_keep_serving():
    store = Store()
    for copies, name in enumerate(NAMES, 2):
        store.start(name, secret_key=name * 8, cluster={"copies": copies})

    assert store.serving() == "abc"
    assert store.accepting("root", "a" * 8) == "a"


def test_a_new_node_may_bring_a_planned_change():
    store = Store().start()
    store.apply(c.ChangeClusterNode, "d", "127.0.0.1:1", state=NodeState.MEMBER)

    assert store.start("d", cluster={"copies": 4}).serving() == "abcd"


def test_an_edited_user_of_a_single_server_works_at_once():
    store = Store(()).start(users=[APP], kms=[RIGHT])

    store.start(users=[APP | {"secret_key": "new-secret"}], secret_key="next-secret", kms=[RIGHT])

    assert store.accepting("app-key", "new-secret") == store.serving() == "server"
    assert store.accepting("root", "next-secret") == "server"


def test_nothing_is_stored_or_refused_before_the_upgrade_is_finalized():
    store = Store(version=SHARED_SETTINGS_VERSION - 1).start().start("c", users=[APP], kms=[RIGHT])

    assert store.index.read(lambda rows: rows.get(Table.META, SHARED_SETTINGS)) is None
    assert store.serving() == "abc"
    assert store.may_encrypt("c")
    assert not guard_of(store.nodes["c"]).contradictions()


def test_a_mistyped_kms_key_encrypts_nothing_before_the_upgrade_is_finalized():
    store = Store(version=SHARED_SETTINGS_VERSION - 1)
    store.put_encrypted("old", RIGHT)

    store.start(kms=[RIGHT]).start("c", kms=[TYPO])
    assert [store.may_encrypt(name) for name in NAMES] == [True, True, False]
    assert store.start("c", kms=[RIGHT]).may_encrypt("c")


def test_a_region_encrypts_nothing_with_a_kms_key_that_fails_on_replicated_objects():
    store = Store(()).start(kms=[TYPO], regions=("other",))
    store.put_encrypted("replicated", RIGHT)

    assert not store.may_encrypt("")
    assert store.start(kms=[RIGHT], regions=("other",)).may_encrypt("")


def test_the_fingerprint_of_a_secret_depends_on_the_cluster_secret():
    def row(secret):
        store = Store().start(users=[APP], cluster={"secret": secret}, sealing_key="ee" * 32)
        stored = store.index.read(lambda rows: rows.get(Table.META, SHARED_SETTINGS))
        assert b"root-secret" not in stored
        assert hashlib.sha256(b"root-secret").digest()[:8] not in stored
        return store.nodes["a"].settings.shared_values

    first, second = row(SECRET), row(NEXT_SECRET)

    assert {name for name in first if first[name] != second[name]} == {
        "auth.secret_key",
        "auth.users[app].secret_key",
    }
