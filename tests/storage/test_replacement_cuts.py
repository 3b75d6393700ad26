"""Power cuts while a new index takes the place of an old one, and while a log is begun anew: what
is left is the old, whole, or the new, whole; and each sync that there is is needed.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import CorruptionError
from rucket.recovery.accept_index import replace_log
from rucket.state.rows import put_applied_position
from rucket.store.checkpoints.files import list_checkpoints, write_checkpoint
from rucket.store.checkpoints.retention import remove_checkpoints_after
from rucket.store.index.replacement import finish_replacement, replace_index, staging_path
from rucket.store.wal.reader import LogExtent, log_extent
from rucket.store.wal.segment_files import segment_names
from tests.storage.images import Camera, Image, blank_image, restore
from tests.storage.power_cuts import LostError
from tests.storage.survivors import Thoroughness, after_kill, after_power_cut, fingerprint
from tests.storage.sync_sites import Site, SyncWatcher, sites_in_source
from tests.unit.fakes import FakeIndex

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.disk import Disk

    Wrap = Callable[[Disk], Disk]
    Work = Callable[[Disk], None]

_DIRECTORY = "/index"
_INDEX = "/index/index.db"
_OLD = {"index.db": b"old" * 3000, "index.db-wal": b"the old one's WAL"}
_NEW = {"index.db": b"new" * 2000}
_THOROUGHNESS = Thoroughness(mixture_count=5)
_CHECKPOINTS = "/checkpoints"
_LOG, _REPLACED = "/wal", "/wal-replaced"
_SEGMENTS = {f"{number:010}.wal": b"segment %d" % number for number in (3, 4)}

SITES = sites_in_source("store/index/replacement.py")
KEEPING_SITES = sites_in_source("store/checkpoints/retention.py")
LOG_SITES = [
    site
    for site in sites_in_source("store/small_documents.py")
    if not site.function.endswith(".create_small_file")
]
"""`create_empty_log` writes the first segment as a small file."""

EQUIVALENT = SITES[2]
"""The sync after the new index has got its name: without it, who comes next carries on once more.
It is there so that what uses the index finds names that stay."""


def _same(disk: Disk) -> Disk:
    return disk


def _without(site: Site) -> Wrap:
    def decide(called: Site, call: Callable[[], None]) -> None:
        if called != site:
            call()

    return lambda disk: SyncWatcher(disk, decide)


def _write(disk: Disk, path: str, data: bytes, *, is_synced: bool) -> None:
    file = disk.create(path)
    file.write_at(0, [data])
    if is_synced:
        file.sync_data()
    file.close()


def _read_all(disk: Disk, directory: str) -> dict[str, bytes]:
    found = {}
    for name in disk.list_directory(directory):
        file = disk.open(posixpath.join(directory, name))
        found[name] = file.read_at(0, file.size_bytes())
        file.close()
    return found


def _moments(image: Image, seed: str, work: Work, wrap: Wrap = _same) -> list[Image]:
    """What the disk holds before every operation of `work`, and after the last."""
    machine, index_file = restore(image, seed)
    camera = Camera(machine, index_file)
    images: list[Image] = []
    disk = machine.device.attach(machine.start("command"))
    machine.device.crash_point = lambda _: images.append(camera.take())
    work(wrap(disk))
    images.append(camera.take())
    return images


def _prepared() -> Image:
    def prepare(disk: Disk) -> None:
        for name, data in _OLD.items():
            _write(disk, f"{_DIRECTORY}/{name}", data, is_synced=True)
        disk.sync_directory(_DIRECTORY)
        _write(disk, staging_path(_INDEX), _NEW["index.db"], is_synced=False)

    return _moments(blank_image(("/", _DIRECTORY)), "prepare", prepare)[-1]


def _found(image: Image, seed: str) -> dict[str, bytes]:
    machine, _ = restore(image, seed)
    return _read_all(machine.device.attach(machine.start("look")), _DIRECTORY)


def _replace_everywhere(wrap: Wrap) -> int:
    """Cuts the power at every moment, and again while what was begun is carried on."""
    images = _moments(_prepared(), "replace", lambda disk: replace_index(disk, _INDEX), wrap)
    count = 0
    ends: dict[int, dict[str, bytes]] = {}
    for number, image in enumerate(images):
        is_done = number == len(images) - 1
        for survivor in (*after_power_cut(image, _THOROUGHNESS, str(number)), after_kill(image)):
            later = _moments(
                survivor.image, "finish", lambda disk: finish_replacement(disk, _INDEX), wrap
            )
            for second, left in enumerate(later):
                for last in after_power_cut(left, _THOROUGHNESS, str(second)):
                    count += 1
                    state = fingerprint(last.image)
                    if state not in ends:
                        end = _moments(
                            last.image, "end", lambda disk: finish_replacement(disk, _INDEX)
                        )[-1]
                        ends[state] = _found(end, "look")
                    found = ends[state]
                    if found != _NEW and (is_done or found != _OLD):
                        name = f"moment {number}, {survivor.label}, then {second}, {last.label}"
                        raise LostError(f"{name}: {sorted(found)}")
    return count


def test_a_replacement_that_was_cut_off_leaves_the_old_or_the_new() -> None:
    """Never the new one with the old one's WAL, and the new one for good once it is done."""
    assert _replace_everywhere(_same) > 100


@pytest.mark.parametrize("site", SITES, ids=[f"{site}#{n}" for n, site in enumerate(SITES)])
def test_each_sync_of_a_replacement_is_needed(site: Site) -> None:
    """One that is left out is caught; what can't be is explained above."""
    if site == EQUIVALENT:
        assert _replace_everywhere(_without(site)) > 100
        return
    with pytest.raises(LostError):
        _replace_everywhere(_without(site))


class _Tokens:
    """Randomness that is always the same."""

    def token_bytes(self, size_bytes: int) -> bytes:
        """See `Random.token_bytes`."""
        return b"\7" * size_bytes

    def uniform(self, low: float, high: float) -> float:
        """See `Random.uniform`."""
        return (low + high) / 2


def _begin(disk: Disk) -> None:
    replace_log(disk, _LOG, _REPLACED, 71, _Tokens())


def _begin_everywhere(wrap: Wrap) -> int:
    def prepare(disk: Disk) -> None:
        for name, data in _SEGMENTS.items():
            _write(disk, f"{_LOG}/{name}", data, is_synced=True)
        disk.sync_directory(_LOG)

    prepared = _moments(blank_image(("/", _LOG)), "prepare", prepare)[-1]
    images = _moments(prepared, "begin", _begin, wrap)
    count = 0
    for number, image in enumerate(images):
        is_done = number == len(images) - 1
        for survivor in after_power_cut(image, _THOROUGHNESS, str(number)):
            count += 1
            left = survivor.image if is_done else _moments(survivor.image, "again", _again)[-1]
            machine, _ = restore(left, "look")
            disk = machine.device.attach(machine.start("look"))
            kept: dict[str, bytes] = {}
            for name in disk.list_directory(_REPLACED):
                kept |= _read_all(disk, f"{_REPLACED}/{name}")
            if log_extent(disk, _LOG) != LogExtent(71, 70) or kept.items() < _SEGMENTS.items():
                raise LostError(f"moment {number}, {survivor.label}: {sorted(kept)}")
    return count


def _again(disk: Disk) -> None:
    """What the command does when it is called again: nothing, where the log is there."""
    if segment_names(disk, _LOG) != ["0000000005.wal"]:
        _begin(disk)


def test_a_log_that_is_begun_anew_keeps_the_old_one_whatever_is_cut() -> None:
    """Called again, the command carries on; the old segments are all there."""
    assert _begin_everywhere(_same) > 20


@pytest.mark.parametrize("site", LOG_SITES, ids=[f"{site}" for site in LOG_SITES])
def test_each_sync_of_a_new_log_is_needed(site: Site) -> None:
    """One that is left out is caught."""
    with pytest.raises((LostError, CorruptionError)):
        _begin_everywhere(_without(site))


def _index(position: int) -> FakeIndex:
    index = FakeIndex()
    with index.transaction() as transaction:
        put_applied_position(transaction, position, position << 16)
    return index


def _forget_for_good(wrap: Wrap) -> None:
    """Removes a checkpoint that shows lost records; cuts the power right after that."""

    def prepare(disk: Disk) -> None:
        with _index(50).snapshot() as snapshot:
            write_checkpoint(disk, _CHECKPOINTS, snapshot)

    prepared = _moments(blank_image(("/",)), "prepare", prepare)[-1]
    end = _moments(
        prepared, "forget", lambda disk: remove_checkpoints_after(disk, _CHECKPOINTS, 45), wrap
    )[-1]
    for survivor in after_power_cut(end, _THOROUGHNESS, "end"):
        machine, _ = restore(survivor.image, "look")
        found = list_checkpoints(machine.device.attach(machine.start("look")), _CHECKPOINTS)
        if found:
            raise LostError(f"{survivor.label}: {found}")


def test_a_checkpoint_that_shows_lost_records_does_not_come_back() -> None:
    """Others will have their numbers: one day the log would seem to go on behind it."""
    _forget_for_good(_same)


def test_the_sync_that_removes_a_checkpoint_is_needed() -> None:
    """Left out, the checkpoint comes back. (The other sync there, after a damaged one was renamed,
    is for whoever looks: the next checkpoint would find the damage again.)
    """
    (site,) = [site for site in KEEPING_SITES if "remove_checkpoints_after" in site.function]

    with pytest.raises(LostError):
        _forget_for_good(_without(site))
