"""No empty store is created in the mount points of unmounted disks, even without any record."""

from pathlib import Path

import pytest

from rucket.config.from_minio.minio import MinioCommand, translate
from rucket.config.sources import load_settings
from rucket.daemon.startup.start_checks import check_data
from rucket.datadir import declared_mounts, empty_mount_points
from rucket.datadir.empty_mount_points import refuse_empty_mount_points
from rucket.devices.node_devices import prepare_node_devices
from rucket.model.errors import DataDirectoryError

_ROOT = {"MINIO_ROOT_USER": "minio", "MINIO_ROOT_PASSWORD": "a-password-of-more-than-32-characters"}
_REFUSAL = "like the mount points of disks that are not mounted"


@pytest.fixture
def disks(tmp_path, monkeypatch) -> list[Path]:
    """Four empty directories, on which nothing is mounted."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setattr(declared_mounts, "MOUNTINFO", str(tmp_path / "mountinfo"))
    paths = [tmp_path / f"disk{number}" for number in range(1, 5)]
    for path in paths:
        path.mkdir()
    _bind({})
    return paths


def _bind(sources: dict[Path, str]) -> None:
    """Mounts directories of the host's system disk."""
    lines = ["1 1 0:50 / / rw - overlay overlay rw"]
    for number, (path, source) in enumerate(sources.items(), 2):
        lines.append(f"{number} 1 8:1 {source} {path} rw - ext4 /dev/sda1 rw")
    Path(declared_mounts.MOUNTINFO).write_text("\n".join(lines))


def _server(*words: str):
    return translate(MinioCommand(words, "127.0.0.1:9000"), _ROOT).settings


def _serve(data_dir: Path, *devices: Path):
    storage = {"data_dir": data_dir, "devices": [{"path": each} for each in devices]}
    return load_settings(None, {"storage": storage})


@pytest.mark.parametrize(
    "words",
    [
        "disk{1...4}",
        "disk{1...2}",
        "disk{1...4}/rucket",
        "http://127.0.0.{1...3}DIRECTORY/disk{1...2}",
    ],
)
def test_rucket_server_refuses_unmounted_disks(disks, words):
    with pytest.raises(DataDirectoryError, match=_REFUSAL):
        check_data(_server(words.replace("DIRECTORY", str(Path.cwd()))))

    assert not any(each for disk in disks for each in disk.iterdir())


def test_rucket_serve_refuses_unmounted_disks(disks):
    with pytest.raises(DataDirectoryError, match=_REFUSAL):
        check_data(_serve(disks[0] / "rucket", disks[0] / "rucket/blobs", disks[1] / "rucket"))


def test_the_advice_for_a_trial_works(disks, monkeypatch):
    with pytest.raises(DataDirectoryError) as refusal:
        check_data(_server("disk{1...2}"))

    check_data(_server("disk1"))
    variable = next(word for word in str(refusal.value).split() if word.startswith("RUCKET__"))
    monkeypatch.setenv(*variable.split("="))
    check_data(_server("disk{1...2}"))
    assert _server("disk{1...4}").machine.disks == tuple(disks)


def test_docker_volumes_that_share_a_disk_start(disks):
    _bind({path: f"/var/lib/docker/volumes/{path.name}/_data" for path in disks})

    check_data(_server("disk{1...4}"))


def test_a_container_refuses_the_mount_points_of_its_host(disks):
    _bind({path: f"/mnt/{path.name}" for path in disks})

    with pytest.raises(DataDirectoryError, match=_REFUSAL):
        check_data(_server("disk{1...4}"))


@pytest.mark.usefixtures("disks")
def test_directories_on_a_mounted_data_disk_start(monkeypatch):
    monkeypatch.setattr(empty_mount_points, "_possible_mount_point", lambda path: path)
    paths = [Path("/mnt/disk/hot"), Path("/mnt/disk/cold")]
    with pytest.raises(DataDirectoryError, match=_REFUSAL):
        refuse_empty_mount_points(paths)

    _bind({Path("/mnt/disk"): "/"})

    refuse_empty_mount_points(paths)


def test_directories_that_cannot_be_on_different_disks_start(disks):
    (disks[1] / "blobs").mkdir()

    refuse_empty_mount_points([Path(f"new{number}") for number in range(4)])
    refuse_empty_mount_points([disks[0] / "a", disks[0] / "b"])
    refuse_empty_mount_points([disks[1], disks[1] / "blobs"])


def test_an_existing_store_on_one_disk_starts(disks):
    settings = _serve(*disks)
    prepare_node_devices(settings.storage)

    check_data(settings)
    refuse_empty_mount_points([disks[0].parent / "replaced", *disks[1:]])
