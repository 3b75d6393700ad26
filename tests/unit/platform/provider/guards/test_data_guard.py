"""Every stack-file field has a change class, and the provider refuses what the table refuses."""

import asyncio
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
from pulumi.provider.experimental.provider import (
    CheckRequest,
    CreateRequest,
    DeleteRequest,
    DiffRequest,
)

from rucket_platform.components.region_layouts import region_layouts
from rucket_platform.errors import HostUnreachable, ResourceRefused
from rucket_platform.hosts import peers
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.provider.plan.kinds import ChangeCheckKind
from rucket_platform.provider.properties import UNKNOWN, to_engine
from rucket_platform.provider.regions.helm_release import HelmReleaseKind
from rucket_platform.provider.regions.replication import ReplicationKind
from rucket_platform.provider.removal.handovers import handed_over, with_handovers
from rucket_platform.provider.rucket_provider import RucketProvider
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.settings_file.stack_fields import field_changes
from rucket_platform.substrates.helm_releases import HelmReleases
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.topology import Host
from rucket_platform.topology import change_classes as rows
from tests.support.paths import REPOSITORY
from tests.support.stub_server import StubHandler, StubServer
from tests.unit.platform.fake_region import status, write_failed_start, write_settings
from tests.unit.platform.provider.fake_nodes import NODE_TYPE, FakeSubstrate, inputs, state, urn

Stack = dict[str, Any]


class Deployed:
    """Region eu with the single server eu-1, and a provider that judges changes to it."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.buckets = ["photos"]
        self.is_joined = True
        self.substrate = FakeSubstrate()
        self._provider = RucketProvider(self.substrate)
        node = directory / "eu" / "eu-1"
        self._place = {"directory": str(node), "data_dir": str(node / "data")}

    def check(self, before: Stack | None, after: Stack) -> None:
        old, new = (
            {"layouts": region_layouts("test", read_topology(one), self.directory, {})}
            if one
            else {}
            for one in (before, after)
        )
        request = CheckRequest(urn(ChangeCheckKind.token), _sent(old), _sent(new), b"")
        assert not asyncio.run(self._provider.check(request)).failures

    def diff_node(self, **changes: Any) -> list[str]:
        old, new = state(**self._place), inputs(**(self._place | changes))
        request = DiffRequest(urn(NODE_TYPE), self._place["directory"], _sent(old), _sent(new), [])
        return list(asyncio.run(self._provider.diff(request)).replaces)

    def declare_node(self) -> None:
        request = CheckRequest(urn(NODE_TYPE), {}, _sent(inputs(**self._place)), b"")
        asyncio.run(self._provider.check(request))
        self.diff_node()

    def keep_shared_secrets(self, **recorded: Any) -> None:
        given = {"data": "keep", "regions": ["us=us"], "directory": str(self.directory)}
        name, known = urn(ReplicationKind.token), _sent(given | recorded)
        assert not asyncio.run(
            self._provider.check(CheckRequest(name, {}, _sent(given), b""))
        ).failures
        asyncio.run(self._provider.diff(DiffRequest(name, "id", known, _sent(given), [])))

    def create_node(self) -> None:
        request = CreateRequest(urn(NODE_TYPE), _sent(inputs(**self._place)), 0, preview=False)
        asyncio.run(self._provider.create(request))

    def delete_node(self, **changes: Any) -> None:
        known = _sent(state(**self._place, **changes))
        request = DeleteRequest(urn(NODE_TYPE), self._place["directory"], known, 0)
        asyncio.run(self._provider.delete(request))


def _sent(values: dict[str, Any]) -> Any:
    return to_engine(values, frozenset())


def _call_host(host: Host, *_: object) -> Stack:
    """The host at 127.0.0.1 has a stopped node, 127.0.0.2 is empty, and all others are off."""
    settings = {"127.0.0.1": {"server": {"region": "eu"}}, "127.0.0.2": {}}
    if host.address not in settings:
        raise HostUnreachable(f"host {host.name} is off")
    return {"settings": settings[host.address], "is_ready": False}


@pytest.fixture
def deployed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Deployed]:
    made = Deployed(tmp_path)
    monkeypatch.setattr(peers, "call", _call_host)
    monkeypatch.setattr(HelmReleases, "status", lambda *_: NodeStatus.RUNNING)

    class Server(StubHandler):
        def do_GET(self) -> None:
            body = {"buckets": made.buckets, **status(is_joined=made.is_joined)}
            self.respond_json(200, body)

    with StubServer(Server) as server:
        write_settings(tmp_path / "eu", server.url)
        yield made


def region(name: str = "eu", node: Stack | None = None, **more: Any) -> Stack:
    port = 1000 if name == "eu" else 2000
    nodes = [{"name": f"{name}-1", "port": port, "metrics_port": port + 1, **(node or {})}]
    return {"name": name, "nodes": nodes, **more}


def stack(*regions: Stack, **more: Any) -> Stack:
    return {"regions": list(regions), **more}


def on_host(address: str) -> Stack:
    hosts = [{"name": "a", "address": address}]
    return stack(region(node={"host": "a"}), substrate="hosts", hosts=hosts)


def in_pods(namespace: str = "storage", **values: Any) -> Stack:
    pods = {"name": "eu", "kubernetes": {"namespace": namespace, "values": values}}
    return stack(pods, substrate="kubernetes", image="rucket:1")


EU = stack(region())
FORCED = [{"name": "photos", "force_destroy": True}]
BOTH = stack(region(buckets=FORCED), region("us"), replicate=True)
AP = region("ap", {"port": 3000, "metrics_port": 3001})
NEEDS_A_NAME = [
    (rows.REGION_REMOVAL, EU, stack(region("us"))),
    (rows.REGION_REMOVAL, BOTH, stack(region("us"))),
    (rows.REGION_REMOVAL, stack(region(), region("us")), stack(region("us"), replicate=True)),
    (rows.REGION_RENAME, BOTH, stack(region("us"), AP, replicate=True)),
    (rows.SUBSTRATE, EU, on_host("127.0.0.1")),
    (rows.SUBSTRATE, in_pods(), EU),
    (rows.KUBERNETES_LOCATION, in_pods(), in_pods("other")),
    (rows.KUBERNETES_LOCATION, in_pods(), in_pods(fullnameOverride="other")),
    (rows.MEMBERSHIP, EU, stack(region(node={"name": "other"}))),
    (rows.HOST_MOVE, on_host("127.0.0.1"), on_host("127.0.0.2")),
    (rows.SINGLE_DATA_DIRECTORY, EU, stack(region(node={"devices": [{"path": "new"}]}))),
]
IDENTITIES = [
    {"groups": [{"name": "ops"}]},
    {"users": [{"name": "app", "iam": True}]},
    {"users": [{"name": "alice"}]},
]
ALWAYS_REFUSED = [
    (rows.S3_REGION, EU, stack(region(s3_region="europe"))),
    *(
        (
            rows.IDENTITY_MOVE,
            stack(region(**declared), replicate=True),
            stack(region(), region("us", **declared), replicate=True),
        )
        for declared in IDENTITIES
    ),
]


def test_every_field_of_the_stack_file_has_a_class() -> None:
    found = field_changes()

    assert [path for path, changes in found.items() if not changes] == []
    assert {change for changes in found.values() for change in changes} == set(rows.CHANGES)


def test_the_manual_shows_the_table() -> None:
    page = REPOSITORY / "docs" / "reference" / "stack-file.md"

    assert [
        row for row in rows.CHANGES if f"` | {row.kind} | {row.text} |" not in page.read_text()
    ] == []


def test_every_refused_row_has_a_case() -> None:
    refused = {change for change in rows.CHANGES if change.kind is rows.ChangeClass.REFUSED}

    assert {row for row, _, _ in (*NEEDS_A_NAME, *ALWAYS_REFUSED)} == refused


def _refusal(action: Callable[[], object]) -> str:
    with pytest.raises(ResourceRefused) as raised:
        action()
    return str(raised.value)


@pytest.mark.parametrize(("row", "before", "after"), NEEDS_A_NAME)
def test_losing_a_region_is_refused_until_that_region_is_named(
    deployed: Deployed,
    monkeypatch: pytest.MonkeyPatch,
    row: rows.Change,
    before: Stack,
    after: Stack,
) -> None:
    monkeypatch.setenv("RUCKET_LOST_REGIONS", "ap")
    refusal = _refusal(lambda: deployed.check(before, after))
    assert row.text in refusal
    assert "RUCKET_LOST_REGIONS='ap eu'" in refusal

    monkeypatch.setenv("RUCKET_LOST_REGIONS", "eu")
    deployed.check(before, after)


@pytest.mark.parametrize(("row", "before", "after"), ALWAYS_REFUSED)
def test_some_changes_are_refused_even_for_a_named_region(
    deployed: Deployed,
    monkeypatch: pytest.MonkeyPatch,
    row: rows.Change,
    before: Stack,
    after: Stack,
) -> None:
    monkeypatch.setenv("RUCKET_LOST_REGIONS", "eu")

    assert row.text in _refusal(lambda: deployed.check(before, after))


@pytest.mark.parametrize("declared", [{"buckets": FORCED}, *IDENTITIES])
def test_declarations_may_move_to_a_deployed_region(deployed, declared):
    original = stack(region(**declared), region("us"), replicate=True)
    refused_removal = stack(region("us", **declared), replicate=True)

    deployed.check(original, stack(region(), region("us", **declared), replicate=True))
    deployed.check(refused_removal, original)


@pytest.mark.parametrize("declared", IDENTITIES)
def test_identities_cannot_move_from_a_removed_region_to_a_new_region(deployed, declared):
    ap = region("ap", {"port": 3000, "metrics_port": 3001}, **declared)
    before = stack(region(**declared), region("us"), replicate=True)
    after = stack(region("us"), ap, replicate=True)

    assert rows.IDENTITY_MOVE.text in _refusal(lambda: deployed.check(before, after))


def test_a_region_without_buckets_may_be_renamed_and_removed(deployed: Deployed) -> None:
    deployed.buckets.clear()

    assert deployed.diff_node(s3_region="europe") == []
    deployed.check(EU, stack(region("us")))
    deployed.delete_node()

    assert deployed.substrate.removed


def test_an_edit_whose_deployment_failed_can_be_undone(deployed: Deployed) -> None:
    failed = stack(region(node={"devices": [{"path": "new"}]}), region("us"))

    deployed.check(failed, EU)
    deployed.check(on_host("mistyped"), on_host("127.0.0.2"))


def test_a_replicating_region_leaves_unnamed_only_if_it_has_joined(deployed: Deployed) -> None:
    after = stack(region("us"), replicate=True)
    sections = {"geo": {"regions": ["eu=127.0.0.1:1", "us=127.0.0.1:2"]}}
    deployed.is_joined = False
    assert rows.REGION_REMOVAL.text in _refusal(lambda: deployed.check(BOTH, after))

    deployed.is_joined = True
    deployed.check(BOTH, after)
    deployed.keep_shared_secrets(handed_over=["eu"])
    deployed.delete_node(sections=sections)

    assert deployed.substrate.removed


@pytest.mark.parametrize("is_excluded", [True, False])
def test_a_replicating_region_stays_without_a_recorded_handover(deployed, monkeypatch, is_excluded):
    sections = {"geo": {"regions": ["eu=127.0.0.1:1", "us=127.0.0.1:2"]}}
    deployed.check(BOTH, stack(region("us"), replicate=True))
    if not is_excluded:  # The resource has been replaced, or deleted from the state.
        deployed.keep_shared_secrets()

    refusal = _refusal(lambda: deployed.delete_node(sections=sections))

    assert "has not handed over its data" in refusal
    assert deployed.substrate.removed == []
    monkeypatch.setenv("RUCKET_LOST_REGIONS", "eu")
    deployed.delete_node(sections=sections)
    assert deployed.substrate.removed


@pytest.mark.parametrize(
    ("kind", "state_of"),
    [
        (
            ReplicationKind(None, HelmReleases()),
            lambda names: {"regions": [f"{name}=s3-{name}" for name in names]},
        ),
        (
            HostSecretsKind(HelmReleases()),
            lambda names: {
                "section": "geo",
                "nodes": [{"region": names[0]}],
                "pods": {name: {} for name in names[1:]},
            },
        ),
    ],
)
def test_a_handover_stays_recorded_until_the_region_returns(kind, state_of):
    state, recorded = state_of(["eu", "us", "ap"]), []
    for names in (["us", "ap"], ["us", "ap"], ["us"], ["us", "eu"]):
        state = with_handovers(kind, state, state_of(names))
        recorded.append(handed_over(state))

    assert recorded == [{"eu"}, {"eu"}, {"eu", "ap"}, {"ap"}]


def test_nodes_protect_themselves_in_state_that_has_no_recorded_layout(deployed: Deployed) -> None:
    deployed.check(None, stack(region("us")))

    assert rows.S3_REGION.text in _refusal(lambda: deployed.diff_node(s3_region="europe"))
    assert rows.SINGLE_DATA_DIRECTORY.text in _refusal(lambda: deployed.diff_node(data_dir="/new"))
    assert rows.SUBSTRATE.text in _refusal(lambda: deployed.diff_node(directory="/new/eu/eu-1"))
    assert rows.REGION_REMOVAL.text in _refusal(deployed.delete_node)
    assert deployed.substrate.removed == []


@pytest.mark.parametrize("first_step", [Deployed.create_node, Deployed.declare_node])
def test_a_forced_replacement_leaves_the_node_that_it_has_adopted(
    deployed: Deployed, monkeypatch: pytest.MonkeyPatch, first_step: Callable[[Deployed], object]
) -> None:
    monkeypatch.setenv("RUCKET_LOST_REGIONS", "eu")
    first_step(deployed)

    deployed.delete_node()

    assert deployed.substrate.removed == []


def test_an_empty_successor_does_not_make_the_old_node_expendable(deployed: Deployed) -> None:
    nodes = deployed.directory / "eu"
    shutil.copytree(nodes / "eu-1", nodes / "other")
    deployed.buckets.clear()
    deployed.check(stack(region(node={"name": "other"})), stack(region("us")))
    deployed.buckets.append("photos")  # The same server now responds for eu-1.

    assert rows.REGION_REMOVAL.text in _refusal(deployed.delete_node)


def test_a_node_that_was_only_refreshed_is_removed(deployed: Deployed) -> None:
    deployed.buckets.clear()
    deployed.diff_node()

    deployed.delete_node()

    assert deployed.substrate.removed


def test_a_replacement_that_starts_with_the_deletion_removes_the_node(deployed: Deployed) -> None:
    deployed.buckets.clear()
    deployed.declare_node()
    deployed.diff_node(data_dir="/new")

    deployed.delete_node()

    assert deployed.substrate.removed


def test_a_helm_release_protects_itself_and_tolerates_unknown_values(deployed: Deployed) -> None:
    release = {"region": "eu", "namespace": "storage", "values": {"region": "eu"}}

    def diff(**changes: Any) -> list[str]:
        sent = _sent(release), _sent(release | changes)
        request = DiffRequest(urn(HelmReleaseKind.token), "id", *sent, [])
        return list(asyncio.run(RucketProvider(deployed.substrate).diff(request)).diffs)

    assert diff(values=UNKNOWN) == ["values"]
    assert rows.KUBERNETES_LOCATION.text in _refusal(lambda: diff(namespace="other"))
    assert rows.S3_REGION.text in _refusal(lambda: diff(values={"region": "europe"}))


RENAMED = stack(region() | {"name": "europe", "s3_region": "eu"}, region("us"), replicate=True)


@pytest.mark.parametrize(
    "after", [RENAMED, stack(region() | {"name": "europe"}, region("us"), replicate=True)]
)
def test_renaming_a_replicating_region_is_refused_and_can_be_reverted(deployed, after):
    refusal = _refusal(lambda: deployed.check(BOTH, after))

    assert "removes region eu and adds region europe" in refusal
    deployed.check(after, BOTH)


@pytest.mark.parametrize("replicate", [False, True])
def test_a_region_that_failed_to_start_can_be_removed(deployed, replicate):
    write_failed_start(deployed.directory / "europe")

    deployed.check(RENAMED | {"replicate": replicate}, BOTH | {"replicate": replicate})


@pytest.mark.parametrize("buckets", [["photos"], []])
@pytest.mark.parametrize("replicate", [False, True])
def test_replacing_all_replicating_regions_is_refused_with_advice_that_works(
    deployed, monkeypatch, replicate, buckets
):
    deployed.buckets[:] = buckets
    shutil.copytree(deployed.directory / "eu" / "eu-1", deployed.directory / "us" / "us-1")
    after = stack(AP, replicate=replicate)

    refusal = _refusal(lambda: deployed.check(BOTH, after))

    assert "all existing regions would be removed at once" in refusal
    assert refusal.count("RUCKET_LOST_REGIONS") == 1
    assert "RUCKET_LOST_REGIONS='eu us'" in refusal
    grown = stack(*BOTH["regions"], AP, replicate=True)
    Deployed(deployed.directory).check(BOTH, grown)
    Deployed(deployed.directory).check(grown, stack(AP, replicate=True))
    monkeypatch.setenv("RUCKET_LOST_REGIONS", "eu us")
    deployed.check(BOTH, after)


def test_replacing_all_replicating_regions_is_refused_while_their_hosts_are_off(deployed):
    before = on_host("127.0.0.3") | {"replicate": True}

    assert "removed at once" in _refusal(lambda: deployed.check(before, stack(AP)))


def test_devices_of_a_new_region_must_have_the_same_order_of_classes(deployed: Deployed) -> None:
    def cluster(name: str, *last_devices: Stack) -> Stack:
        nodes = [
            {"name": f"{name}-{it}", "port": 1000 * it, "metrics_port": 1000 * it + 1}
            | {"devices": [{"path": "data"}, *(last_devices if it == 3 else (fast, cold))]}
            for it in (1, 2, 3)
        ]
        return stack({"name": name, "nodes": nodes})

    fast, cold = {"path": "fast"}, {"path": "cold", "storage_classes": ["GLACIER_IR"]}

    with pytest.raises(ResourceRefused, match="the devices fast of us-1 and cold of us-3"):
        deployed.check(None, cluster("us", cold, fast))
    deployed.check(None, cluster("us", fast, cold, {"path": "third"}))
    deployed.check(None, cluster("eu", cold, fast))  # The existing devices keep their numbers.
