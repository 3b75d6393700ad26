"""What the provider decides without an engine: check, diff, preview and the form of properties."""

import asyncio
import json
from pathlib import Path
from typing import Any

import pytest
from pulumi.provider.experimental.provider import (
    CheckRequest,
    CreateRequest,
    DiffRequest,
    GetSchemaRequest,
    PropertyDiffKind,
    ReadRequest,
)

from rucket_platform.clients.connection import Connection
from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.contents.bucket import BucketKind
from rucket_platform.provider.contents.user import UserKind
from rucket_platform.provider.properties import UNKNOWN, from_engine, is_unknown, to_engine
from rucket_platform.provider.regions.credentials import CredentialsKind
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.provider.resource_kind import Effect, require_connection
from rucket_platform.provider.rucket_provider import RucketProvider
from rucket_platform.substrates.substrate import (
    ConfigStatus,
    NodeStatus,
    Observation,
)
from tests.support.server import free_ports
from tests.support.stub_server import StubServer
from tests.unit.platform.provider.fake_nodes import NODE_TYPE, FakeSubstrate, inputs, state, urn
from tests.unit.platform.substrates.stand_in_server import Health

UNREACHABLE = Connection("http://127.0.0.1:1", "eu", "root", "hush")


def test_an_unchanged_node_needs_nothing() -> None:
    """Equal inputs and a healthy node: no diff."""
    assert NodeKind(FakeSubstrate()).diff(state(), inputs()) == {}


@pytest.mark.parametrize(
    ("key", "value", "effect"),
    [
        ("port", 5, Effect.UPDATE),
        ("metrics_port", 5, Effect.UPDATE),
        ("bind", "::1", Effect.UPDATE),
        ("secret_access_key", "other", Effect.UPDATE),
        ("sections", {"server": {"workers": 3}}, Effect.UPDATE),
        ("command", ["/opt/rucket"], Effect.UPDATE),
        ("image", "rucket:0.2.0", Effect.UPDATE),
        ("data", "delete", Effect.UPDATE),
        ("data_dir", "/elsewhere", Effect.REPLACE),
        ("region", "us", Effect.REPLACE),
        ("node", "eu-2", Effect.REPLACE),
        ("s3_region", "us-east-1", Effect.UPDATE),
        ("directory", "/other/eu/eu-1", Effect.REPLACE),
    ],
)
def test_each_change_of_a_node_has_its_effect(key: str, value: object, effect: Effect) -> None:
    """The table at the top of provider/regions/node.py."""
    assert NodeKind(FakeSubstrate()).diff(state(), inputs(**{key: value})) == {key: effect}


@pytest.mark.parametrize(("key", "found"), [("status", "dead"), ("config", "changed by hand")])
def test_what_refresh_found_is_put_right_in_place(key: str, found: str) -> None:
    """A dead or hand-changed node is an update, shown with its old and new value."""
    provider = RucketProvider(FakeSubstrate())
    request = DiffRequest(
        urn(NODE_TYPE),
        "id",
        to_engine(state(**{key: found}), frozenset()),
        to_engine(inputs(), frozenset()),
        [],
    )

    answer = asyncio.run(provider.diff(request))

    assert answer.changes is True
    assert answer.replaces == []
    assert {k: v.kind for k, v in answer.detailed_diff.items()} == {key: PropertyDiffKind.UPDATE}


def test_a_restart_makes_the_pid_unknown_and_a_quiet_change_does_not() -> None:
    """A preview promises no pid that it can't know."""
    kind = NodeKind(FakeSubstrate())

    restarted = kind.preview(state(), inputs(port=5))
    quiet = kind.preview(state(), inputs(data="delete"))

    assert restarted["pid"] == UNKNOWN
    assert restarted["endpoint"] == "http://127.0.0.1:5"
    assert quiet["pid"] == 7


@pytest.mark.parametrize(
    ("changes", "key"),
    [
        ({"directory": "relative"}, "directory"),
        ({"data": "burn"}, "data"),
        ({"bind": "0.0.0.0", "secret_access_key": "rucket123"}, "secret_access_key"),
        ({"image": "rucket:1", "secret_access_key": "test"}, "secret_access_key"),
        ({"colour": "red"}, "colour"),
        ({"port": None}, "port"),
    ],
)
def test_wrong_inputs_fail_the_check(changes: dict[str, Any], key: str) -> None:
    """The property is named before anything runs."""
    provider = RucketProvider(FakeSubstrate())
    request = CheckRequest(urn(NODE_TYPE), {}, to_engine(inputs(**changes), frozenset()), b"")

    answer = asyncio.run(provider.check(request))

    assert [failure.property for failure in answer.failures or []] == [key]


def test_a_dry_create_runs_nothing_and_a_real_one_hides_the_secret() -> None:
    """Preview touches no substrate; the created state marks the secret."""
    substrate = FakeSubstrate()
    provider = RucketProvider(substrate)
    properties = to_engine(inputs(), frozenset())

    dry = asyncio.run(provider.create(CreateRequest(urn(NODE_TYPE), properties, 0, preview=True)))
    planned = list(substrate.plans)
    real = asyncio.run(provider.create(CreateRequest(urn(NODE_TYPE), properties, 0, preview=False)))

    assert planned == []
    assert dry.properties["pid"].value == UNKNOWN
    assert [plan.settings.port for plan in substrate.plans] == [1]
    assert real.resource_id == "/state/eu/eu-1"
    assert real.properties["secret_access_key"].is_secret
    assert not real.properties["port"].is_secret


def test_secrets_among_a_nodes_settings_are_encrypted_in_the_state() -> None:
    """The URL of a webhook, too: it may hold a token."""
    sections = {"events": {"sink": "webhook", "url": "https://a/?t=x"}, "cluster": {"secret": "x"}}
    wrapped = to_engine(inputs(sections=sections), NodeKind.secrets)["sections"].value

    assert wrapped["events"].value["url"].is_secret
    assert not wrapped["events"].value["sink"].is_secret
    assert wrapped["cluster"].value["secret"].is_secret


def test_deleting_a_node_does_with_its_data_as_declared() -> None:
    """The removal policy of the state decides."""
    substrate = FakeSubstrate()

    NodeKind(substrate).delete("/state/eu/eu-1", state(data="delete"))

    assert substrate.removed == [(Path("/state/eu/eu-1"), True)]


def test_generated_credentials_survive_a_lost_state(tmp_path: Path) -> None:
    """With kept data they are found again; with deleted data they are forgotten."""
    kind = CredentialsKind()
    declared = {"directory": str(tmp_path / "eu"), "data": "keep"}

    resource_id, first = kind.create(declared)
    kind.delete(resource_id, first)
    _, second = kind.create(declared)
    kind.delete(resource_id, second | {"data": "delete"})
    _, third = kind.create(declared)

    assert first["secret_access_key"] == second["secret_access_key"]
    assert third["secret_access_key"] != first["secret_access_key"]
    assert len(first["access_key_id"]) == 20
    found = kind.read(resource_id, third, declared)
    assert found is not None
    assert kind.diff(found.state, declared | {"stored": True}) == {}


def test_lost_stored_credentials_are_written_again(tmp_path: Path) -> None:
    """The state is the truth; the file beside the nodes follows it."""
    kind = CredentialsKind()
    declared = {"directory": str(tmp_path), "data": "keep"}
    resource_id, made = kind.create(declared)
    (tmp_path / "credentials.json").unlink()

    found = kind.read(resource_id, made, declared)
    assert found is not None
    wanted = {**declared, "stored": True}
    effects = kind.diff(found.state, wanted)
    kind.update(resource_id, found.state, wanted)

    assert effects == {"stored": Effect.UPDATE}
    assert (tmp_path / "credentials.json").exists()


def test_given_credentials_are_used_and_need_both_halves(tmp_path: Path) -> None:
    """One half alone is refused."""
    kind = CredentialsKind()
    given = {"given_access_key_id": "me", "given_secret_access_key": "mine"}

    _, made = kind.create({"directory": str(tmp_path), "data": "keep", **given})

    assert (made["access_key_id"], made["secret_access_key"]) == ("me", "mine")
    assert kind.check({"given_access_key_id": "me"}) == {
        "given_access_key_id": "set both the access key id and the secret access key, or neither"
    }


def test_members_share_a_secret_that_stays_the_same(tmp_path: Path) -> None:
    """It survives changes and a `down` on kept data, and is encrypted in the state."""
    kind = CredentialsKind()
    declared = {"directory": str(tmp_path / "eu"), "data": "keep", "members": ["a", "b", "c"]}

    resource_id, first = kind.create(declared)
    changed = kind.update(resource_id, first, declared | {"data": "delete"})
    kind.delete(resource_id, first)
    _, second = kind.create(declared)

    assert len(first["cluster_secret"]) == 64
    assert changed["cluster_secret"] == first["cluster_secret"]
    assert second == first
    found = kind.read(resource_id, second, declared)
    assert found is not None
    assert kind.diff(found.state, declared | {"stored": True}) == {}
    assert to_engine(first, kind.secrets)["cluster_secret"].is_secret


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param(None, ["b", "c", "d"], id="one-becomes-three-others"),
        pytest.param(["a", "b", "c"], None, id="three-become-one"),
        pytest.param(["a", "b", "c"], ["a", "b", "d"], id="another-name"),
    ],
)
def test_a_region_with_data_keeps_its_nodes(
    tmp_path: Path, before: list[str] | None, after: list[str] | None
) -> None:
    """New, empty nodes could outvote the one that knows what was acknowledged."""
    kind = CredentialsKind()
    declared = {"directory": str(tmp_path), "data": "keep"}
    resource_id, made = kind.create({**declared, "members": before})
    without_data = kind.update(resource_id, made, {**declared, "members": after})
    kind.update(resource_id, without_data, {**declared, "members": before})
    (tmp_path / "a").mkdir()
    (tmp_path / "a" / "rucket.toml").touch()

    for attempt in (
        lambda: kind.preview(made, {**declared, "members": after}),
        lambda: kind.update(resource_id, made, {**declared, "members": after}),
        lambda: kind.create({**declared, "members": after}),
    ):
        with pytest.raises(ResourceRefused, match="at least three"):
            attempt()


def test_a_single_node_becomes_the_first_of_three(tmp_path: Path) -> None:
    """All get the key that its secrets are sealed under, also where the first `up` was cut off."""
    kind, substrate = CredentialsKind(), FakeSubstrate()
    declared = {"directory": str(tmp_path), "data": "keep"}
    resource_id, alone = kind.create(declared)
    (tmp_path / "a/data/keys").mkdir(parents=True)
    (tmp_path / "a/rucket.toml").touch()
    (tmp_path / "a/data/keys/sealing.key").write_bytes(bytes(range(32)))

    several = declared | {"members": ["a", "b", "c"]}
    first = kind.update(resource_id, alone, several)
    (tmp_path / "b").mkdir()
    (tmp_path / "b/rucket.toml").touch()
    again = kind.update(resource_id, alone, several)
    member = inputs(
        directory=str(tmp_path / "b"), sections={"cluster": {"node_id": "b"}, "auth": {}}
    )
    NodeKind(substrate).create(member)

    assert again == first
    assert first["secret_access_key"] == alone["secret_access_key"]
    assert substrate.plans[0].settings.sections["auth"] == {"sealing_key": bytes(range(32)).hex()}


def test_a_region_is_reached_by_whichever_node_is_ready() -> None:
    """The first one that answers is taken; the first of all if none does."""
    with StubServer(Health) as server:
        ready = server.url
        region = Connection(f"http://127.0.0.1:{free_ports(1)[0]}", "eu", "root", "hush", (ready,))
        found = require_connection(region)

    assert found.endpoint == ready
    assert require_connection(region).endpoint == region.endpoint


def test_a_region_that_is_down_keeps_what_was_known() -> None:
    """Refresh must not drop buckets and users because their node is dead."""
    bucket = {"bucket": "photos", "force_destroy": False}
    user = {"user": "alice", "canonical_id": "c"}

    seen_bucket = BucketKind(UNREACHABLE).read("photos", bucket, bucket)
    seen_user = UserKind(UNREACHABLE).read("alice", user, {"user": "alice"})

    assert seen_bucket is not None
    assert seen_bucket.state == bucket
    assert seen_user is not None
    assert seen_user.state == user


def test_a_bucket_is_compared_by_what_is_declared() -> None:
    """A setting that is declared no longer goes; one that never was is nobody's business."""
    kind = BucketKind(None)
    state = {"bucket": "a", "force_destroy": False, "tags": {"k": "v"}}

    assert kind.diff(state, {**state, "versioning": "Enabled"}) == {"versioning": Effect.UPDATE}
    assert kind.diff(state, {"bucket": "a", "force_destroy": False}) == {"tags": Effect.UPDATE}
    assert kind.diff(state, dict(state)) == {}


def test_another_name_is_another_bucket_or_user() -> None:
    """Identities replace; descriptions change in place."""
    bucket = {"bucket": "a", "force_destroy": False}
    user = {"user": "alice", "display_name": "A", "canonical_id": "c"}

    assert BucketKind(None).diff(bucket, {**bucket, "bucket": "b"}) == {"bucket": Effect.REPLACE}
    assert BucketKind(None).diff(bucket, {**bucket, "force_destroy": True}) == {
        "force_destroy": Effect.UPDATE
    }
    assert UserKind(None).diff(user, {"user": "alice", "display_name": "B"}) == {
        "display_name": Effect.UPDATE
    }
    assert UserKind(None).diff(user, {"user": "bob"}) == {"user": Effect.REPLACE}


def test_properties_survive_the_engines_form() -> None:
    """Numbers, texts, lists and tables come back as they were; null is left out."""
    values = {"n": 3, "f": 1.5, "t": "x", "b": True, "l": ["a", 1], "d": {"k": [{"z": 1}]}}

    wrapped = to_engine({**values, "nothing": None}, frozenset({"t"}))

    assert from_engine(wrapped) == values
    assert wrapped["t"].is_secret


def test_a_secret_setting_is_secret_where_it_stands() -> None:
    """What encrypts objects mustn't stand in clear in the state."""
    sections = {"storage.encryption": {"enabled": True, "master_key": "5e"}}

    wrapped = to_engine({"sections": sections}, NodeKind(FakeSubstrate()).secrets)
    found = wrapped["sections"].value["storage.encryption"].value

    assert not wrapped["sections"].is_secret
    assert (found["master_key"].is_secret, found["enabled"].is_secret) == (True, False)


@pytest.mark.parametrize("value", [UNKNOWN, [1, UNKNOWN], {"a": {"b": UNKNOWN}}])
def test_an_unknown_part_makes_the_whole_unknown(value: object) -> None:
    """A preview that doesn't know a part can't compare the whole."""
    assert is_unknown(value)


def test_the_schema_names_every_resource_and_its_secrets() -> None:
    """The engine validates it for `pulumi import`."""
    answer = asyncio.run(RucketProvider(FakeSubstrate()).get_schema(GetSchemaRequest(0)))
    resources = json.loads(answer.schema or "{}")["resources"]

    here: tuple[str, ...] = (
        "Certificates",
        "Credentials",
        "Endpoint",
        "Monitoring",
        "Node",
        "Replication",
    )
    here += ("Deployment", "ChangeCheck", "Identity", "KeyBackup")
    here += ("Contents", "Routing", "CopySecret", "Canary", "CanaryPod")
    here += ("MasterKeys", "RestorePause", "CatchUp", "Removals", "DeletionGuard")
    on_hosts = ("HostCheck", "HostNode", "HostSecrets")
    names = sorted(("HelmRelease", *here, *on_hosts))
    assert sorted(resources) == [f"rucket:platform:{name}" for name in names]
    assert resources[NODE_TYPE]["properties"]["secret_access_key"]["secret"] is True


def test_a_refresh_remembers_the_last_node_of_a_region(tmp_path: Path) -> None:
    """Otherwise, the next `up` would recreate the region without its data."""
    substrate = FakeSubstrate()
    substrate.seen = Observation(NodeStatus.ABSENT, ConfigStatus.MISSING, None)
    gone = {**state(), "data_dir": str(tmp_path / "none")}
    request = ReadRequest(
        urn(NODE_TYPE), "id", to_engine(gone, frozenset()), to_engine(gone, frozenset())
    )

    answer = asyncio.run(RucketProvider(substrate).read(request))

    assert answer.properties["status"].value == "absent"


def test_a_refresh_remembers_a_lost_node_whose_region_still_has_data(tmp_path: Path) -> None:
    """Without its first node, `down` would delete the region's buckets despite `data: keep`."""
    (tmp_path / "eu-2/data").mkdir(parents=True)
    (tmp_path / "eu-2/data/rucket.json").touch()
    (tmp_path / "eu-2/rucket.toml").write_text(f'[storage]\ndata_dir = "{tmp_path}/eu-2/data"')
    substrate = FakeSubstrate()
    substrate.seen = Observation(NodeStatus.ABSENT, ConfigStatus.MISSING, None)
    gone = state(
        directory=str(tmp_path / "eu-1"),
        data_dir=str(tmp_path / "eu-1/data"),
        sections={"cluster": {"peers": ["eu-1=127.0.0.1:3", "eu-2=127.0.0.1:4"]}},
    )
    properties = to_engine(gone, frozenset())

    answer = asyncio.run(
        RucketProvider(substrate).read(ReadRequest(urn(NODE_TYPE), "id", properties, properties))
    )

    assert (answer.resource_id, answer.properties["status"].value) == ("id", "absent")
