import json
import stat
from types import SimpleNamespace

from rucket_platform.provider.guards.master_keys import MasterKeysKind
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.stacks.outputs import DeploymentOutputs, RegionOutputs
from rucket_platform.stacks.recovery_secrets import collect_secrets, save_secrets


def master_keys(directory, region, version=1):
    layout = {"name": region, "s3_region": region, "nodes": [region], "directory": str(directory)}
    _, state = MasterKeysKind().create({"layouts": [layout], "key_version": version})
    return {"type": MasterKeysKind.token, "outputs": state}


def active_key(resource):
    return resource["outputs"]["keys"][0]["master_key"]


def saved_settings(*resources):
    deployment = DeploymentOutputs((RegionOutputs("eu", (), (), "eu", "root", "secret"),))
    return collect_secrets("test", deployment, resources)["regions"]["eu"]["settings"]


def test_an_outdated_state_does_not_hide_the_newest_key(tmp_path):
    old, new = master_keys(tmp_path, "eu"), master_keys(tmp_path, "eu", 2)

    keys = saved_settings(old)["storage.encryption"]

    assert keys == {"master_key": active_key(new), "previous_keys": [active_key(old)]}


def test_a_region_gets_the_key_of_its_own_deployment(tmp_path):
    other, own = master_keys(tmp_path, "us"), master_keys(tmp_path, "eu")

    assert saved_settings(other, own)["storage.encryption"] == {"master_key": active_key(own)}


def test_tuning_settings_without_a_target_are_not_a_backup():
    node = {"region": "eu", "sections": {"backup": {"max_bytes_per_s": 1000}}}

    assert saved_settings({"type": NodeKind.token, "outputs": node}) == {}


def test_the_backup_interval_is_saved_for_the_age_limit_of_rehearsals():
    backup = {"target": "/mnt/backup", "interval_s": 3600}
    node = {"region": "eu", "sections": {"backup": {**backup, "keep": 3}}}

    assert saved_settings({"type": NodeKind.token, "outputs": node}) == {"backup": backup}


def test_the_file_is_private_and_spares_a_file_with_a_similar_name(tmp_path):
    file, other = tmp_path / "secrets", tmp_path / "secrets.new"
    other.write_text("another key")

    save_secrets(SimpleNamespace(state=tmp_path, stack="test"), {"regions": {}}, file)

    assert json.loads(file.read_text()) == {"regions": {}}
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert other.read_text() == "another key"
