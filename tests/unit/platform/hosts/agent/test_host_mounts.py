"""A disk that is not mounted never fills the root disk. A file stands in for the mount table."""

import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from rucket_platform.hosts.agent import layout, mounts
from rucket_platform.hosts.node_requirements import directories_of


@dataclass
class Host:
    root: Path

    def mount(self, *paths: str) -> None:
        """Replace the mounted disks."""
        points = ["/", *(str(self.root / path).replace(" ", "\\040") for path in paths)]
        mounts.MOUNT_TABLE.write_text("".join(f"1 1 0:1 / {point} rw\n" for point in points))

    def survey(
        self, data_dir: str, backup: str = "", *, allow: bool = False, apply: bool = False
    ) -> mounts.MountReport:
        path = str(self.root / data_dir)
        sections = {"backup": {"target": str(self.root / backup)}} if backup else {}
        wanted = directories_of(path, sections, [path] if allow else [])
        found = mounts.check_mounts(wanted)
        if apply:
            mounts.record(wanted, found)
        return found

    def deploy_with_earlier_release(self, data_dir: str, *, has_data: bool) -> None:
        (layout.SETTINGS / "rucket.toml").write_text(f'storage.data_dir = "{self.root / data_dir}"')
        if has_data:
            (self.root / data_dir / "wal").mkdir(parents=True)


@pytest.fixture
def host(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Host:
    monkeypatch.setattr(layout, "SETTINGS", tmp_path)
    monkeypatch.setattr(layout, "STATES", tmp_path / "var/lib")
    monkeypatch.setattr(mounts, "MOUNT_TABLE", tmp_path / "mountinfo")
    monkeypatch.setattr(mounts, "FSTAB", tmp_path / "fstab")
    monkeypatch.setattr(mounts, "MOUNT_AREAS", (tmp_path / "mnt",))
    monkeypatch.setattr(mounts, "MOUNT_WAIT_S", 0)
    made = Host(tmp_path)
    made.mount()
    return made


@pytest.mark.parametrize(
    ("path", "mounted", "problems", "warnings"),
    [
        ("mnt/disk/rucket", [], 1, 0),
        ("mnt/disk/rucket", ["."], 1, 0),
        ("mnt/my disk/rucket", ["mnt/my disk"], 0, 0),
        ("mnt/disk", ["mnt/disk"], 0, 0),
        ("srv/rucket", [], 0, 1),
        ("var/lib/rucket/data", [], 0, 0),
    ],
)
def test_a_new_directory_is_judged_by_its_path(
    host: Host, path: str, mounted: list[str], problems: int, warnings: int
) -> None:
    host.mount(*mounted)

    found = host.survey(path)

    assert (len(found.problems), len(found.warnings)) == (problems, warnings)


@pytest.mark.parametrize(("options", "is_refused"), [("nofail", True), ("noauto,user", False)])
def test_a_disk_in_fstab_must_be_mounted(host: Host, options: str, *, is_refused: bool) -> None:
    mounts.FSTAB.write_text(f"# a comment\nLABEL=a {host.root}/my\\040disk xfs {options} 0 2\n")

    assert bool(host.survey("my disk/rucket").problems) == is_refused


@pytest.mark.parametrize("disk", ["srv/disk", "var/lib/rucket"])
def test_a_disk_that_was_mounted_once_must_stay_mounted(host: Host, disk: str) -> None:
    host.mount(".", disk)
    host.survey(f"{disk}/data", apply=True)
    host.mount(".")
    host.deploy_with_earlier_release(f"{disk}/data", has_data=True)

    (problem,) = host.survey(f"{disk}/data").problems

    assert f"no disk is mounted at {host.root / disk}," in problem
    allowed = host.survey(f"{disk}/data", allow=True)
    assert (allowed.problems, allowed.warnings) == ([], [])


@pytest.mark.parametrize("path", ["mnt/rucket", "srv/rucket"])
@pytest.mark.parametrize("has_data", [True, False])
def test_a_node_of_an_earlier_release_stays_on_the_root_disk_only_if_its_data_is_there(
    host: Host, path: str, *, has_data: bool
) -> None:
    host.deploy_with_earlier_release(path, has_data=has_data)

    assert (not host.survey(path).problems) == has_data


def test_a_missing_backup_disk_does_not_stop_the_node_and_is_not_forgotten(host: Host) -> None:
    host.mount("srv/backup")
    host.survey("var/lib/rucket/data", "srv/backup/eu", apply=True)
    host.mount()

    for _ in range(2):
        found = host.survey("var/lib/rucket/data", "srv/backup/eu", apply=True)
        assert (found.problems, found.unavailable) == ([], {str(host.root / "srv/backup/eu")})
        assert "backups" in found.warnings[0]


def test_the_check_before_a_start_fails_without_the_data_disk(host: Host) -> None:
    disk = 'mnt/it\'s $(false) "a" %s'
    host.mount(disk)
    host.survey(f"{disk}/rucket", apply=True)

    script = ["sh", str(layout.SETTINGS / layout.MOUNT_CHECK_NAME)]
    done = subprocess.run(script, capture_output=True, text=True, check=False)

    assert done.returncode == 1
    assert f"No disk is mounted at {host.root / disk}," in done.stderr
