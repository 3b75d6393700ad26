"""A device counts as drained only once its quarantine holds nothing that may still be needed."""

from contextlib import closing
from functools import partial
from pathlib import Path

import pytest

from rucket.config.tables.storage import StorageSettings
from rucket.devices.node_devices import (
    DeviceDrainer,
    find_drained,
    open_node_devices,
    prepare_node_devices,
)
from rucket.model.errors import CorruptionError
from rucket.store.blobs.quarantine import FileQuarantine

BODY = b"x" * 3_000_000


class Progress:
    stuck_count = 0

    def moved(self, size_bytes):
        pass

    def passed(self, skipped_count):
        self.stuck_count = skipped_count


def start(root, *, is_draining):
    devices = [{"path": root / "new"}, {"path": root / "old", "draining": is_draining}]
    for each in devices:
        each["path"].mkdir(exist_ok=True)
    storage = StorageSettings(data_dir=root / "data", devices=devices)
    prepare_node_devices(storage)
    return storage.directory, open_node_devices(storage.directory, storage)


@pytest.fixture
def quarantined(tmp_path):
    """Two blobs in the quarantine of the old device."""
    _, devices = start(tmp_path, is_draining=False)
    with closing(devices):
        (number,) = (key for key, path in devices.paths.items() if path.endswith("old"))
        blob_ids = devices.by_number[number].files.store_all("STANDARD", [BODY, BODY])
        return {each: Path(devices.quarantine.isolate(each, b"{}")) for each in blob_ids}


def matching(blob_ids, prefix):
    return (each for each in blob_ids if each.startswith(prefix))


def drain(root, referenced):
    directory, devices = start(root, is_draining=True)
    with closing(devices):
        progress = Progress()
        look_up = partial(matching, referenced)
        drainer = DeviceDrainer(devices, devices.draining[0], directory, look_up, progress)
        for _ in range(30):
            drainer.step()
        return find_drained(devices, directory), progress.stuck_count, len(drainer.holds())


def test_a_drain_copies_the_quarantined_files_of_existing_objects(tmp_path, quarantined):
    needed, _deleted = quarantined

    assert drain(tmp_path, [needed]) == ([True], 0, 0)

    copies = {path.name: path.read_bytes() for path in tmp_path.glob("new/quarantine/*")}
    assert copies == {needed.hex(): quarantined[needed].read_bytes(), f"{needed.hex()}.json": b"{}"}


def test_an_unreadable_quarantined_file_raises_the_alert(tmp_path, quarantined, monkeypatch):
    def fail(*_):
        raise CorruptionError("the file", "Input/output error")

    monkeypatch.setattr(FileQuarantine, "copy_to", fail)
    assert drain(tmp_path, list(quarantined)) == ([False], 2, 1)

    for path in quarantined.values():
        path.unlink()
    assert drain(tmp_path, list(quarantined)) == ([True], 0, 0)


def test_repair_uses_the_quarantine_without_touching_a_hanging_disk(
    tmp_path, quarantined, monkeypatch
):
    blob_id, _ = quarantined
    _, devices = start(tmp_path, is_draining=False)
    with closing(devices):
        (hanging,) = (key for key, path in devices.paths.items() if path.endswith("new"))
        monkeypatch.setattr(devices.blobs._table, "is_unresponsive", hanging.__eq__)
        for method in ("has_file", "has_intact_copy", "reinstate", "retire_damaged"):
            quarantine = devices.quarantine.on_device(hanging)
            monkeypatch.setattr(quarantine, method, lambda _: pytest.fail("It hangs."))

        assert devices.quarantine.reinstate(blob_id) == [blob_id]
        devices.quarantine.retire_replaced(blob_id)
