"""A host erases only the directories that belong to the server's user."""

import os
from types import SimpleNamespace

import pytest

from rucket_platform.hosts.agent import directories, system
from rucket_platform.hosts.agent.messages import Refused


@pytest.fixture
def disk(tmp_path):
    (tmp_path / "disk/state").mkdir(parents=True)
    (tmp_path / "disk/state/terraform.tfstate").touch()
    return tmp_path / "disk"


def test_another_users_disk_is_not_erased(disk, monkeypatch):
    monkeypatch.setattr(system, "find_account", lambda: SimpleNamespace(pw_uid=os.getuid() + 1))

    with pytest.raises(Refused, match="does not belong to the user rucket"):
        directories.delete([disk])

    assert (disk / "state/terraform.tfstate").exists()


def test_the_servers_own_directory_is_erased(disk, monkeypatch):
    monkeypatch.setattr(system, "find_account", lambda: SimpleNamespace(pw_uid=os.getuid()))
    (disk / "rucket.json").touch()

    directories.delete([disk])

    assert sorted(disk.rglob("*")) == [disk / "state", disk / "state/terraform.tfstate"]
