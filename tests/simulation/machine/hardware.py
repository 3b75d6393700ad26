"""The bays of a machine and the disks in them, behind the functions that the supervisor calls."""

from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace

from rucket.daemon.machine import disk_set, growth, rebuilding, start, supervisor
from rucket.datadir.machine_disks import DiskState


class PowerCut(BaseException):
    """The machine has stopped between two writes."""


@dataclass(eq=False)
class Disk:
    """`has_share` is true if the disk has all blobs of its place in the layout."""

    name: str
    record: object = None
    has_share: bool = False
    is_dead: bool = False
    confirmation: str | None = None


class Hardware:
    """Also serves as the supervisor's `DiskSurvey` and clock.

    Attributes:
        on_adoption: Is called with each empty disk that receives a record, and with that record.
    """

    def __init__(self, random, bay_count):
        self.bays = dict.fromkeys(Path(f"/bay{number}") for number in range(1, bay_count + 1))
        self.now_s, self.fault_rate, self.on_adoption = 1.0, 0.0, None
        self._random = random

    def monotonic_s(self):
        return self.now_s

    def poll(self, _timeout_s=0, **_):
        return {path: _state_of(disk) for path, disk in self.bays.items()}

    poll_at_startup = poll

    def _write_record(self, path, record):
        disk = self.bays[path]
        assert disk is not None, f"a record was written below the mount point {path}"
        if disk.is_dead or self._random.random() < self.fault_rate:
            raise OSError("Input/output error")
        if disk.record is None:
            self.on_adoption(disk, record)
        disk.record = record
        if self._random.random() < self.fault_rate:
            raise PowerCut

    def _mount_point_of(self, _, path, __):
        return path if self.bays[Path(path)] else "/"

    def _remove_confirmation(self, _, path):
        self.bays[Path(path)].confirmation = None

    def install(self, patch):
        """Replaces the supervisor's access to files and to the log."""
        replacements = {
            disk_set: {
                "write_record": self._write_record,
                "remove_confirmation": self._remove_confirmation,
                "mount_point_of": self._mount_point_of,
                "missing_mount": lambda *_: None,
                "paths_on_shared_disks": lambda _: [],
            },
            growth: {
                "write_record": self._write_record,
                "mount_point_of": self._mount_point_of,
                "check_new_disks": lambda *_: None,
                "plan_growth": lambda *_: SimpleNamespace(shortage=""),
            },
            start: {"is_recovered": lambda _: False, "_check_nodes": lambda *_: False},
        }
        for module, functions in replacements.items():
            for name, function in functions.items():
                patch.setattr(module, name, function)
        silent = SimpleNamespace(**dict.fromkeys(("info", "warning", "error"), lambda *_, **__: 0))
        for module in (disk_set, rebuilding, start, supervisor):
            patch.setattr(module, "_log", silent)


def _state_of(disk):
    if disk is None:
        return DiskState(location="/below/the/mount/point")
    if disk.is_dead:
        return DiskState(failure="Input/output error")
    if disk.record is not None:
        return DiskState(disk.record, is_used=True)
    text = disk.confirmation
    return DiskState(location="/", is_confirmed=text is not None, predecessor=text or "")
