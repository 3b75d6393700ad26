"""The rules of ownership, on local directories, the host agent and a fake Kubernetes API."""

import json
import shutil
from dataclasses import replace

import pytest

from rucket_platform.errors import ResourceRefused, SubstrateError
from rucket_platform.hosts.agent import layout
from rucket_platform.hosts.agent.main import ROUTES
from rucket_platform.provider.guards import ownership, sites
from rucket_platform.provider.guards.identity import state_id
from rucket_platform.provider.guards.ownership import ADOPT_REGIONS, Placement
from rucket_platform.provider.guards.region_layout import RegionLayout
from rucket_platform.substrates.data_directories import CLAIM
from rucket_platform.substrates.pods import Pods

FIRST = {"deployment": "1", "state": "first", "title": "storage/prod"}
SECOND = {"deployment": "2", "state": "second", "title": "storage/prod"}
FIRST_AGAIN = FIRST | {"deployment": "3"}
NAMES = {"stack": "prod", "region": "eu", "node": "a"}

with_directories = pytest.mark.parametrize("node", ["local", "host"], indirect=True)


class Node:
    """A single-server region whose installation consists of a few files."""

    def __init__(self, directory, substrate):
        self.settings, self.data, self.secrets = directory / "eu/a", directory / "disk", {}
        location = {
            "local": {"directory": str(directory / "eu")},
            "host": {"hosts": {"a": {"name": "a", "address": "127.0.0.1"}}},
            "kubernetes": {"namespace": "store"},
        }[substrate]
        self.region = RegionLayout(
            "eu", "eu", "prod", nodes=["a"], data_dirs={"a": str(self.data)}, **location
        )

    def placement(self, owner):
        (site,) = sites.sites_of(self.region).values()
        return Placement(site, self.region, owner)

    def install(self):
        for directory in (self.settings, self.data):
            directory.mkdir(parents=True, exist_ok=True)
        (self.settings / "rucket.toml").write_text(f'[storage]\ndata_dir = "{self.data}"')
        (self.settings / "node.json").write_text(json.dumps(NAMES))
        (self.data / "rucket.json").touch()

    def erase(self):
        shutil.rmtree(self.data)
        for name in ("rucket.toml", "node.json"):
            (self.settings / name).unlink()

    def up(self, owner, recorded=None):
        new = self.placement(owner)
        ownership.check_claims([], [self.region], owner)
        if ownership.check_placement(recorded, new):
            with ownership.claimed(recorded, new):
                self.install()
        return new

    def down(self, recorded, *, deletes_data):
        placement = replace(recorded, deletes_data=deletes_data)
        ownership.delete_if_owned(
            placement, "storage/prod", self.erase if deletes_data else lambda: None
        )

    def kubectl(self, verb, *arguments, text=""):
        if verb in ("create", "replace"):
            name = json.loads(text)["metadata"]["name"]
            assert (name in self.secrets) == (verb == "replace")
            self.secrets[name] = text
        elif verb == "delete":
            self.secrets = {key: one for key, one in self.secrets.items() if key not in arguments}
        elif arguments[0] == "secret":
            return self.secrets.get(arguments[1], "")
        elif self.data.exists():
            return json.dumps({"items": [{"kind": "PersistentVolumeClaim", "metadata": {}}]})
        return ""


@pytest.fixture(params=["local", "host", "kubernetes"])
def node(request, tmp_path, monkeypatch):
    created = Node(tmp_path, request.param)
    handlers = {route.operation: route.handler for route in ROUTES}
    monkeypatch.setattr(layout, "SETTINGS", created.settings)
    monkeypatch.setattr(sites, "call", lambda _, operation, body: handlers[operation](body))
    monkeypatch.setattr(Pods, "kubectl", created.kubectl)
    monkeypatch.setenv("PULUMI_BACKEND_URL", "s3://states")
    return created


@pytest.mark.parametrize("owner", [SECOND, FIRST_AGAIN])
def test_another_deployment_with_the_same_names_is_refused(node, owner):
    node.up(FIRST)

    with pytest.raises(ResourceRefused, match=f"another deployment.*{ADOPT_REGIONS}=eu"):
        node.up(owner)


def test_kept_data_is_available_only_to_the_same_stack(node):
    node.down(node.up(FIRST), deletes_data=False)

    with pytest.raises(ResourceRefused, match="another deployment"):
        node.up(SECOND)
    recorded = node.up(FIRST_AGAIN)

    assert not ownership.check_placement(recorded, recorded)


def test_erasing_the_data_removes_the_claim_and_the_saved_keys(node):
    recorded = node.up(FIRST)
    recorded.site.write_keys({"users": {}})
    assert recorded.site.read_keys() == {"users": {}}

    node.down(recorded, deletes_data=True)

    assert not recorded.site.inspect()["claims"]
    assert not recorded.site.read_keys()


def test_a_former_owner_can_neither_update_nor_erase_an_adopted_node(node, monkeypatch):
    recorded = node.up(FIRST)
    monkeypatch.setenv(ADOPT_REGIONS, "eu")
    node.up(SECOND)
    monkeypatch.setenv(ADOPT_REGIONS, "us")

    with pytest.raises(ResourceRefused, match="another deployment"):
        node.up(FIRST, recorded)
    node.down(recorded, deletes_data=True)
    node.down(node.placement(None), deletes_data=True)

    assert node.data.exists()


@pytest.mark.parametrize("node", ["host", "kubernetes"], indirect=True)
def test_a_released_node_is_claimed_only_by_a_state_that_records_it(node):
    node.install()

    with pytest.raises(ResourceRefused, match="does not record"):
        ownership.check_new_region(node.region)
    with pytest.raises(ResourceRefused, match="does not record"):
        node.up(SECOND)

    assert node.up(FIRST, node.placement(None)).site.inspect()["claims"][0]["deployment"] == "1"


def test_a_released_stack_can_start_with_down(node):
    node.install()
    node.down(node.placement(None), deletes_data=False)

    recorded = node.up(FIRST | {"state": state_id("organization/storage/prod")})

    assert recorded.site.inspect()["claims"][0]["deployment"] == "1"


@pytest.mark.parametrize("is_down", [False, True])
def test_vanished_data_must_be_declared_lost(node, monkeypatch, is_down):
    recorded = node.up(FIRST)
    if is_down:
        node.down(recorded, deletes_data=False)
    arguments = (FIRST_AGAIN, None) if is_down else (FIRST, recorded)
    shutil.rmtree(node.data)

    with pytest.raises(ResourceRefused, match="has vanished"):
        node.up(*arguments)
    monkeypatch.setenv("RUCKET_LOST_REGIONS", "eu")
    node.up(*arguments)


def test_an_empty_node_is_rebuilt_if_its_cluster_has_data(tmp_path):
    peer = Node(tmp_path, "local")
    peer.install()
    region = replace(peer.region, nodes=["a", "b"], data_dirs={"b": str(tmp_path / "empty")})
    recorded = Placement(sites.sites_of(region)["b"], region, FIRST)

    assert ownership.check_placement(recorded, recorded)


def test_a_failed_installation_leaves_no_claim(node):
    placement = node.placement(FIRST)

    with pytest.raises(SubstrateError), ownership.claimed(None, placement):
        raise SubstrateError("the port is in use")

    assert not placement.site.inspect()["claims"]


@with_directories
def test_the_status_files_of_a_server_that_lost_its_data_are_not_unrelated(node):
    (node.data / "run/devices").mkdir(parents=True)
    for name in ("jobs", "repair.new", "devices/0.lost"):
        (node.data / "run" / name).touch()
    for name in ("reserve", "consensus.json", "consensus.json.new"):
        (node.data / name).touch()
    (node.data / "run/notes.txt").touch()
    with pytest.raises(ResourceRefused, match=r"unrelated files.*notes\.txt"):
        node.up(FIRST)

    (node.data / "run/notes.txt").unlink()
    node.up(FIRST)

    assert (node.data / CLAIM).exists()


@with_directories
def test_a_directory_with_unrelated_files_is_refused(node):
    (node.data / "state").mkdir(parents=True)
    (node.data / "state/q1.txt").touch()

    with pytest.raises(ResourceRefused, match=r"unrelated files.*q1\.txt"):
        node.up(FIRST)


@with_directories
def test_a_data_directory_is_protected_without_its_settings(node):
    node.up(FIRST)
    shutil.rmtree(node.settings)

    with pytest.raises(ResourceRefused, match="another deployment"):
        node.up(SECOND)
    (node.data / CLAIM).unlink()
    with pytest.raises(ResourceRefused, match="did not create"):
        node.up(SECOND)


@with_directories
@pytest.mark.parametrize("content", [b"", b"\xff", b"[]", b"1", b'{"format_version": 1}'])
def test_a_damaged_claim_requires_adoption(node, content):
    recorded = node.up(FIRST)
    (node.settings / CLAIM).write_bytes(content)

    with pytest.raises(ResourceRefused, match="unreadable claim"):
        node.up(FIRST, recorded)


def test_a_new_file_backend_at_the_same_path_is_another_state(tmp_path, monkeypatch):
    monkeypatch.setenv("PULUMI_BACKEND_URL", f"file://{tmp_path}")
    (tmp_path / ".pulumi").mkdir()
    first = state_id("a/b/prod")
    assert state_id("a/b/prod") == first != state_id("a/c/prod")

    shutil.rmtree(tmp_path / ".pulumi")
    (tmp_path / ".pulumi").mkdir()

    assert state_id("a/b/prod") != first


@pytest.mark.parametrize(("claim", "has_data"), [("data-eu-1", True), ("data-eu-west-1", False)])
def test_volume_claims_that_the_operator_created_count_as_data(monkeypatch, claim, has_data):
    def kubectl(_pods, _verb, kinds, *arguments):
        if kinds == "secret" or any(each.startswith("--selector") for each in arguments):
            return ""
        item = {"kind": "PersistentVolumeClaim", "metadata": {"name": claim}}
        return json.dumps({"items": [item]})

    monkeypatch.setattr(Pods, "kubectl", kubectl)
    region = RegionLayout("eu", "eu", "prod", nodes=["a"], namespace="storage")

    assert ownership.has_data_anywhere(region) is has_data
    ownership.check_new_region(region)


@with_directories
def test_a_disk_that_was_absent_during_down_returns_to_the_same_stack(node, tmp_path):
    recorded = node.up(FIRST)
    node.data.rename(tmp_path / "unmounted")
    node.down(recorded, deletes_data=False)
    (tmp_path / "unmounted").rename(node.data)

    with pytest.raises(ResourceRefused, match="another deployment"):
        node.up(SECOND)
    recorded = node.up(FIRST_AGAIN)

    assert not ownership.check_placement(recorded, recorded)


@with_directories
def test_the_disk_of_another_deployment_is_refused_after_down(node):
    node.down(node.up(FIRST), deletes_data=False)
    claim = json.loads((node.data / CLAIM).read_text()) | {"deployment": "4", "status": "deployed"}
    (node.data / CLAIM).write_text(json.dumps(claim))

    with pytest.raises(ResourceRefused, match="another deployment"):
        node.up(FIRST_AGAIN)
