"""What regions that replicate have in common, and how one leaves the others."""

from io import StringIO
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console

from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.properties import UNKNOWN, to_engine
from rucket_platform.provider.regions.credentials import CredentialsKind
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.provider.regions.region_removal_processes import RemovedLocalRegion
from rucket_platform.provider.regions.replication import ReplicationKind
from rucket_platform.provider.removal import region_removal
from rucket_platform.provider.removal.region_removal import decommission_region
from rucket_platform.provider.removal.replication_shutdown import check_replication_shutdown
from rucket_platform.provider.resource_kind import Effect
from rucket_platform.stacks.outputs import RegionOutputs
from rucket_platform.stacks.replication import join_hints, query_regions, replication_table
from rucket_platform.substrates.certificate_files import Certificate, write_certificate
from rucket_platform.substrates.helm_releases import HelmReleases
from rucket_platform.substrates.substrate import ConfigStatus, NodeStatus, Observation
from tests.support.server import free_ports
from tests.unit.platform.fake_region import (
    answering,
    compared,
    other,
    status,
    write_failed_start,
    write_settings,
)
from tests.unit.platform.provider.fake_nodes import FakeSubstrate, inputs

NODES = NodeKind(FakeSubstrate())
STAYING = frozenset({"us-east-1"})
GEO = {"geo": {"regions": ["eu-central-1=127.0.0.1:9004"]}}


def declared(directory: Path, *regions: str, **more: Any) -> dict[str, Any]:
    return {"directory": str(directory), "data": "keep", "regions": list(regions), **more}


def test_a_new_region_gets_the_credentials_of_the_first_that_has_some(tmp_path: Path) -> None:
    """One that had some keeps them."""
    regions, shared = CredentialsKind(), ReplicationKind(NodeKind(FakeSubstrate()), HelmReleases())
    _, us = regions.create({"directory": str(tmp_path / "us"), "data": "keep"})
    _, ap = regions.create({"directory": str(tmp_path / "ap"), "data": "keep"})

    _, common = shared.create(declared(tmp_path, "eu=eu", "us=us", "ap=ap"))
    pair = {f"shared_{key}": common[key] for key in ("access_key_id", "secret_access_key")}
    made = [
        regions.create({"directory": str(tmp_path / name), "data": "keep", **pair})[1]
        for name in ("eu", "ap")
    ]

    assert common["secret_access_key"] == us["secret_access_key"]
    assert [one["access_key_id"] for one in made] == [us["access_key_id"], ap["access_key_id"]]


def test_what_regions_share_is_made_once_and_kept(tmp_path: Path) -> None:
    """It survives a lost state and a `down` on kept data, and is encrypted in the state."""
    kind = ReplicationKind(NodeKind(FakeSubstrate()), HelmReleases())
    wanted = declared(tmp_path, "eu=eu")

    resource_id, first = kind.create(wanted)
    kind.delete(resource_id, first)
    _, second = kind.create(wanted)
    (tmp_path / "replication.json").unlink()
    found = kind.read(resource_id, second, wanted)
    assert found is not None
    effects = kind.diff(found.state, {**wanted, "stored": True})
    written = kind.update(resource_id, found.state, wanted)
    kind.delete(resource_id, {**written, "data": "delete"})

    assert len(first["geo_secret"]) == 64
    assert first == second == written
    assert effects == {"stored": Effect.UPDATE}
    assert not (tmp_path / "replication.json").exists()
    assert to_engine(first, kind.secrets)["geo_secret"].is_secret
    assert kind.preview({}, wanted)["geo_secret"] == UNKNOWN


def test_given_credentials_are_those_of_all(tmp_path: Path) -> None:
    """They win over what was generated before."""
    kind = ReplicationKind(NodeKind(FakeSubstrate()), HelmReleases())
    resource_id, made = kind.create(declared(tmp_path, "eu=eu"))
    given = {"given_access_key_id": "me", "given_secret_access_key": "mine"}

    changed = kind.update(resource_id, made, declared(tmp_path, "eu=eu", **given))

    assert (changed["access_key_id"], changed["secret_access_key"]) == ("me", "mine")
    assert changed["geo_secret"] == made["geo_secret"]


def test_a_region_that_replicates_keeps_its_name(tmp_path: Path) -> None:
    """The others know it by that; already the preview refuses another one."""
    kind = ReplicationKind(NodeKind(FakeSubstrate()), HelmReleases())
    resource_id, made = kind.create(declared(tmp_path, "eu=eu-central-1"))
    renamed = declared(tmp_path, "eu=eu-west-1")

    with pytest.raises(ResourceRefused, match=r"s3_region of region .* cannot be changed"):
        kind.preview(made, renamed)
    with pytest.raises(ResourceRefused, match=r"s3_region of region .* cannot be changed"):
        kind.update(resource_id, made, renamed)


def test_a_new_region_joins_before_it_gets_buckets(tmp_path: Path) -> None:
    """One that has some from before isn't waited for."""
    apart = status(is_joined=False)
    with answering(apart, apart, status()) as new:
        NODES.create(_node_at(new, tmp_path))
        (report,) = query_regions([RegionOutputs("eu", (new,), (), "eu", "root", "hush")])
    with answering(apart, buckets=("photos",)) as old:
        NODES.create(_node_at(old, tmp_path))

    assert report.status is not None
    assert report.status.is_joined


def test_a_region_leaves_when_others_have_what_it_has(tmp_path: Path) -> None:
    """Clients can't write to it for the last moment; regions that go as well don't count."""
    gone = other(name="ap-south-1", state="unreachable", waiting_records=9)
    substrate = FakeSubstrate()
    answers = [
        status(gone),
        status(other(lag_s=3.0, waiting_records=12), gone),
        status(other(state="filling", waiting_bytes=1), gone),
        status(other(), gone),
    ]
    kind = ReplicationKind(NodeKind(substrate), HelmReleases())
    resource_id, made = kind.create(declared(tmp_path, "eu=eu-central-1", "us=us-east-1"))
    with answering(*answers) as endpoint:
        write_settings(tmp_path / "eu", endpoint, **GEO)

        after = kind.update(resource_id, made, declared(tmp_path, "us=us-east-1"))

    assert after["regions"] == ["us=us-east-1"]
    (hidden,) = substrate.plans
    assert hidden.name == "eu-1"
    assert f"http://127.0.0.1:{hidden.settings.port}" != endpoint
    assert hidden.settings.sections == GEO


def test_a_region_with_a_certificate_leaves_at_its_address(tmp_path: Path) -> None:
    """The certificate may name no other, and the others could never have what it has."""
    substrate = FakeSubstrate()
    substrate.seen = Observation(NodeStatus.NOT_READY, ConfigStatus.AS_DECLARED, 1)
    write_settings(tmp_path / "eu", "http://0.0.0.0:9000")
    write_settings(tmp_path / "us", "http://0.0.0.0:9000")
    write_certificate(tmp_path / "eu" / "eu-1", Certificate("certificate", "key"))

    for region in ("eu", "us"):
        RemovedLocalRegion(tmp_path / region, NodeKind(substrate)).refuse_clients()

    moved = [plan.settings for plan in substrate.plans]
    assert [settings.bind for settings in moved] == ["0.0.0.0", "127.0.0.1"]
    assert not any(settings.port == 9000 for settings in moved)


def test_a_region_that_never_joined_leaves_at_once(tmp_path: Path) -> None:
    """So does one without settings for it: others never were to have what it has."""
    with answering(status(other(state="refused", waiting_records=1), is_joined=False)) as endpoint:
        write_settings(tmp_path / "eu", endpoint, **GEO)
        decommission_region(RemovedLocalRegion(tmp_path / "eu", NODES), STAYING)
    write_settings(tmp_path / "ap", endpoint)

    decommission_region(RemovedLocalRegion(tmp_path / "ap", NODES), STAYING)


def test_a_region_stays_while_others_lack_something(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The error says who lacks what and why, and how to give it up."""
    refusing = other(state="refused", reason="no room", waiting_records=7)
    monkeypatch.setattr(region_removal, "_BLOCKED_TIMEOUT_S", 0.0)
    with answering(status(refusing)) as endpoint:
        write_settings(tmp_path / "eu", endpoint, **GEO)
        with pytest.raises(ResourceRefused, match=r"refused \(no room\) and lacks 7 changes"):
            decommission_region(RemovedLocalRegion(tmp_path / "eu", NODES), STAYING)
    with answering(status(other(waiting_records=8))) as endpoint:
        write_settings(tmp_path / "ap", endpoint, **GEO)
        with pytest.raises(ResourceRefused, match=r"after 0 minutes .* lacks 8 changes"):
            decommission_region(RemovedLocalRegion(tmp_path / "ap", NODES), STAYING, timeout_s=0)


def test_regions_do_not_all_leave_at_once(tmp_path: Path) -> None:
    """New ones in their place would know nothing of what they have."""
    kind = ReplicationKind(NodeKind(FakeSubstrate()), HelmReleases())
    resource_id, made = kind.create(declared(tmp_path, "eu=eu-central-1", "us=us-east-1"))
    with answering(status(other())) as endpoint:
        write_settings(tmp_path / "eu", endpoint, **GEO)

        with pytest.raises(
            ResourceRefused, match=r"the stack has no other region.*RUCKET_LOST_REGIONS=eu"
        ):
            kind.update(resource_id, made, declared(tmp_path, "ap=ap-south-1"))


def test_a_dead_region_goes_only_when_told(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """What it alone has would be lost."""
    write_settings(tmp_path / "eu", f"http://127.0.0.1:{free_ports(1)[0]}", **GEO)

    with pytest.raises(
        ResourceRefused, match=r"none of the region's nodes is responding.*RUCKET_LOST_REGIONS=eu"
    ):
        decommission_region(RemovedLocalRegion(tmp_path / "eu", NODES), STAYING)
    monkeypatch.setenv("RUCKET_LOST_REGIONS", "ap eu")

    decommission_region(RemovedLocalRegion(tmp_path / "eu", NODES), STAYING)


def test_regions_leave_before_replication_ends(monkeypatch: pytest.MonkeyPatch) -> None:
    """Nothing would wait until the others have what they have."""
    shared = {"shared_access_key_id": "root"}
    both = {"regions_of_deployment": ["eu", "us"]}
    alone = {"regions_of_deployment": ["eu"]}

    (reason,) = check_replication_shutdown({**both, **shared}, alone).values()
    assert "the data in us would" in reason
    assert "RUCKET_LOST_REGIONS=us make up" in reason
    assert check_replication_shutdown(shared, alone), (
        "a release that noted no regions has deployed them"
    )
    for before, after in (
        ({**both, **shared}, {**alone, **shared}),
        ({**both, **shared}, both),
        (both, alone),
        ({}, alone),
    ):
        assert check_replication_shutdown(before, after) == {}
    monkeypatch.setenv("RUCKET_LOST_REGIONS", "us")
    assert check_replication_shutdown({**both, **shared}, alone) == {}


def test_status_tells_how_far_each_region_is() -> None:
    """Those that don't answer, or go on by themselves, are named; the latter with the command."""
    moving = other(state="filling", lag_s=4.25, waiting_records=12, waiting_bytes=2048)
    with answering(status(moving)) as eu, answering(status(is_joined=False)) as us:
        nowhere = f"http://127.0.0.1:{free_ports(1)[0]}"
        reports = query_regions(
            RegionOutputs(name, (endpoint,), (), name, "root", "hush")
            for name, endpoint in (("eu", eu), ("us", us), ("ap", nowhere))
        )
    console = Console(width=200, record=True, file=StringIO())
    console.print(replication_table(reports))

    _, *lines = console.export_text().splitlines()

    assert lines[0].split() == "eu us-east-1 filling 4.2 s 12 changes, 2.0 KiB 2".split()
    assert "standalone" in lines[1]
    assert "no response" in lines[2]
    (separate,) = join_hints(reports, "local")
    assert separate.startswith("us has existing data")


def _node_at(endpoint: str, directory: Path) -> dict[str, Any]:
    port = int(endpoint.rpartition(":")[2])
    return inputs(directory=str(directory), port=port, sections=GEO, start_timeout_s=20)


@pytest.mark.parametrize("result", ["different", "undecided", "unknown", "running", None])
def test_a_region_keeps_serving_unless_the_comparison_is_clean(tmp_path, result):
    substrate = FakeSubstrate()
    with answering(status(other()), comparison=result) as endpoint:
        write_settings(tmp_path / "eu", endpoint, **GEO)
        leaving = RemovedLocalRegion(tmp_path / "eu", NodeKind(substrate))

        with pytest.raises(ResourceRefused, match=f"us-east-1: {result or 'unknown'}"):
            decommission_region(leaving, STAYING, timeout_s=0)

    assert not substrate.plans


def _remove_after_polls(directory, *polls, timeout_s):
    with answering(status(other()), polls=polls) as endpoint:
        write_settings(directory / "eu", endpoint, **GEO)
        leaving = RemovedLocalRegion(directory / "eu", NodeKind(FakeSubstrate()))
        decommission_region(leaving, STAYING, timeout_s=timeout_s)


def test_the_data_check_outlasts_the_timeout_while_it_makes_progress(tmp_path, monkeypatch):
    messages = []
    monkeypatch.setattr(region_removal, "report_progress", messages.append)
    polls = [(200, compared(status(other()), "running", checked_mib)) for checked_mib in (3, 7)]

    _remove_after_polls(tmp_path, *polls, timeout_s=0)

    assert "us-east-1: 7 of 10 MiB" in messages[-2]


def test_the_data_check_tolerates_only_a_brief_outage(tmp_path):
    _remove_after_polls(tmp_path / "brief", (503, {}), timeout_s=60)

    with pytest.raises(ResourceRefused, match="us-east-1: unknown"):
        _remove_after_polls(tmp_path / "long", (503, {}), timeout_s=0)


def test_a_rename_is_refused_before_the_handover(tmp_path):
    substrate = FakeSubstrate()
    kind = ReplicationKind(NodeKind(substrate), HelmReleases())
    resource_id, state = kind.create(declared(tmp_path, "eu=eu-central-1", "us=us-east-1"))
    renamed = declared(tmp_path, "europe=eu-central-1", "us=us-east-1")
    with answering(status(other())) as endpoint:
        write_settings(tmp_path / "eu", endpoint, **GEO)

        with pytest.raises(ResourceRefused, match="removes region eu and adds region europe"):
            kind.preview(state, renamed)
        with pytest.raises(ResourceRefused, match="removes region eu and adds region europe"):
            kind.update(resource_id, state, renamed)

    assert substrate.plans == []


def test_a_region_that_failed_to_start_needs_no_handover(tmp_path):
    kind = ReplicationKind(NODES, HelmReleases())
    resource_id, state = kind.create(declared(tmp_path, "europe=eu-central-1", "us=us-east-1"))
    write_failed_start(tmp_path / "europe")
    reverted = declared(tmp_path, "eu=eu-central-1", "us=us-east-1")

    assert kind.update(resource_id, state, reverted)["regions"] == reverted["regions"]


def test_a_region_whose_disk_is_missing_still_needs_a_handover(tmp_path):
    kind = ReplicationKind(NODES, HelmReleases())
    resource_id, state = kind.create(declared(tmp_path, "eu=eu-central-1", "us=us-east-1"))
    write_failed_start(tmp_path / "eu", expects_data=True)

    with pytest.raises(ResourceRefused, match="RUCKET_LOST_REGIONS=eu"):
        kind.update(resource_id, state, declared(tmp_path, "us=us-east-1"))
