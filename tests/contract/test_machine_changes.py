"""The procedures that only a machine has, each with a second failure where one can occur."""

import itertools
import os
import signal
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from botocore.exceptions import ClientError

from rucket.store.backups.manifest import COMPLETE
from tests.contract.modes import BUCKET, LARGE, LARGE_TEXT, WAIT_S, Machine
from tests.support.polling import wait_until
from tests.support.removable_disks import Disk, can_mount
from tests.support.server import ServerProcessError

pytestmark = pytest.mark.slow
needs_mounts = pytest.mark.skipif(not can_mount(), reason="only root mounts")

_MIB = 1024 * 1024
_SLOW_REPAIR = {"repair_max_bytes_per_s": 100_000}


def _await_log(machine, text):
    log = machine.entry.log_path
    wait_until(lambda: text in log.read_text(), machine.entry.log_tail, WAIT_S)


def _await_states(machine, **states):
    machine.await_status(lambda it: states.items() <= machine.states(it).items())


def _add_disks(machine, count):
    numbers = range(len(machine.disks) + 1, len(machine.disks) + count + 1)
    added = [Disk(machine.directory / f"data{n}", machine.stack, machine.size_mib) for n in numbers]
    machine.disks += added
    machine.list_directories(*(each.path for each in added))
    return added


def _fill(machine, is_enough):
    client = machine.client()
    for number in itertools.count(len(machine.sizes)):
        try:
            machine.put(client, f"filler-{number}", 4 * _MIB)
        except ClientError:
            return
        if is_enough():
            return


def _await_layout(machine, profile):
    def is_done():
        return list(machine.query("cluster", "layout").get("stored", ())) == [profile]

    wait_until(is_done, lambda: machine.run("cluster", "layout").stdout, 2 * WAIT_S, 3)


@needs_mounts
@pytest.mark.timeout(600)
def test_a_full_store_grows_despite_a_crash_and_a_dead_disk(tmp_path, stack):
    machine = Machine(tmp_path, stack, size_mib=256).populate()
    _fill(machine, bool)
    full_count = len(machine.sizes)
    for disk in machine.disks:  # A small disk refuses clients before it is 95% full.
        while disk.used_share < 0.9:
            with (disk.path / "other").open("ab") as file:
                file.write(bytes(_MIB))
    added = _add_disks(machine, 2)

    preview = machine.require("serve", "--check")
    assert "from 2+2 to 4+2" in preview
    assert "set machine.grow_to to 6" in preview
    machine.restart()
    assert [list(each.path.iterdir()) for each in added] == [[], []]
    machine.entry.config["machine"]["grow_to"] = 6
    machine.restart()
    _await_log(machine, "a disk has been added")
    wait_until(lambda: added[0].used_share > 0.1, machine.entry.log_tail, WAIT_S)
    machine.entry.kill()
    machine.disks[1].pull()
    machine.start()
    machine.verify()
    machine.disks[1].plug()

    _await_layout(machine, "4+2")
    machine.await_healthy()
    _fill(machine, bool)
    assert len(machine.sizes) > 1.6 * full_count
    machine.disks[0].pull()
    machine.verify()


def test_a_new_disk_that_dies_during_the_growth_is_replaced(tmp_path, stack):
    machine = Machine(tmp_path, stack, count=3).populate()
    _add_disks(machine, 2)
    machine.entry.config["machine"]["grow_to"] = 5
    machine.restart()

    machine.disks[4].pull()
    _await_states(machine, data5="failed")
    machine.verify()
    machine.disks[4] = machine.disks[4].replaced()

    _await_layout(machine, "4+1")
    machine.await_healthy()
    machine.disks[0].pull()
    machine.verify()


@needs_mounts
@pytest.mark.parametrize(("final_share", "is_converted"), [(0.8, True), (1.0, False)])
def test_a_store_converts_in_place_if_its_final_layout_fits(
    tmp_path, stack, final_share, is_converted
):
    machine = Machine(tmp_path, stack, size_mib=512)
    machine.start_single_server()
    machine.client().create_bucket(Bucket=BUCKET)
    _fill(machine, lambda: 2 * sum(machine.sizes.values()) > (final_share - 0.08) * 4 * 512 * _MIB)

    if is_converted:
        machine.convert()
        _await_log(machine, "the conversion is complete")
        machine.await_healthy()
        assert 0.74 < max(each.used_share for each in machine.disks) < 0.9
        machine.disks[0].pull()
    else:
        with pytest.raises(ServerProcessError, match=r"needs \d+ MiB more"):
            machine.convert()
        machine.start_single_server()
    machine.verify()


@pytest.mark.parametrize("number", [1, 4], ids=["with metadata", "without metadata"])
def test_a_working_disk_is_replaced_while_both_are_attached(tmp_path, stack, number):
    machine = Machine(tmp_path, stack).populate()
    old, (new,) = machine.disks[number - 1], _add_disks(machine, 1)
    machine.restart()

    (new.path / "replace").write_text(f"{old.path}\r\n", encoding="utf-8-sig")

    _await_states(machine, **{old.path.name: "retired", "data5": "ok"})
    log = machine.entry.log_path.read_text()
    assert log.index("the store is complete again") < log.index("You can erase it")
    old.pull()
    machine.disks[2].pull()
    machine.verify()


def test_a_disk_may_die_as_the_replacement_of_a_working_disk_begins(tmp_path, stack):
    machine = Machine(tmp_path, stack).populate()
    (new,) = _add_disks(machine, 1)
    machine.restart()
    (new.path / "replace").write_text(str(machine.disks[1].path))
    log = machine.entry.log_path
    wait_until(lambda: "replaces a working disk" in log.read_text(), "it begins", WAIT_S, 0.01)

    machine.disks[2].pull()

    machine.write(3)
    machine.verify()


@needs_mounts
def test_a_disk_that_is_too_small_replaces_no_working_disk(tmp_path, stack):
    machine = Machine(tmp_path, stack).populate()
    small = Disk(tmp_path / "small", stack, size_mib=8)
    machine.list_directories(small.path)
    (small.path / "replace").write_text(str(machine.disks[0].path))

    machine.restart()

    _await_log(machine, "it is too small to replace")


def test_a_later_recovery_keeps_the_new_writes_and_the_disks_that_an_earlier_one_lacked(
    tmp_path, stack
):
    machine = Machine(tmp_path, stack).populate()
    kept, lost = dict(machine.sizes), machine.disks[:2]
    machine.disks[2].pull()
    _await_states(machine, data3="failed")
    machine.write(30)
    machine.entry.kill()
    for disk in lost:
        disk.pull()
    machine.disks[2].plug()
    machine.recover()
    machine.sizes = kept
    machine.retry(lambda: machine.put(machine.client(), "after the recovery", 1000))
    machine.await_healthy()
    for number, disk in enumerate(lost):
        disk.plug(tmp_path / f"old{number}")
        machine.list_directories(disk.path)
    machine.restart()
    _await_states(machine, old0="old", old1="old", data1="ok")
    machine.entry.stop()
    machine.disks[:2] = [disk.replaced() for disk in machine.disks[:2]]

    for _ in range(2):  # The manual advises repeating a recovery that may have been interrupted.
        assert "An earlier recovery lacked" in machine.require("machine", "recover", "--yes")

    machine.start()
    machine.verify()


@needs_mounts
def test_a_converted_machine_writes_nothing_below_its_first_mount_point(tmp_path, stack):
    machine = Machine(tmp_path, stack, count=3, is_converted=True).populate()
    os.kill(machine.entry.pid, signal.SIGSTOP)  # The supervisor has not checked the disks yet.
    machine.disks[0].pull()
    _await_log(machine, "Is the disk mounted?")
    os.kill(machine.entry.pid, signal.SIGCONT)

    _await_log(machine, "no disk is mounted there")
    assert list(machine.disks[0].path.iterdir()) == []


def test_an_unmounted_disk_is_reported_without_a_traceback(tmp_path, stack):
    machine = Machine(tmp_path, stack, count=3).populate()
    os.kill(machine.entry.pid, signal.SIGSTOP)  # The node notices the loss before the supervisor.
    stack.callback(os.kill, machine.entry.pid, signal.SIGCONT)

    machine.disks[0].pull()

    _await_log(machine, "This node is stopping")
    assert "Traceback" not in machine.entry.log_path.read_text()


def _is_restoring(client):
    try:
        client.list_buckets()
    except ClientError as error:
        return "A backup is being restored" in str(error)
    return False


def test_a_restore_continues_when_the_disk_of_its_node_dies(tmp_path, stack):
    old = Machine(tmp_path / "first", stack, count=3).populate()
    old.write(18)
    old.require("backup", tmp_path / "backups")
    old.destroy()
    new = old.successor()
    new.start()
    new.await_healthy()
    new.sizes, new.user, client = old.sizes, old.user, new.client()

    with ThreadPoolExecutor(1) as pool:
        restore = pool.submit(new.run, "restore", tmp_path / "backups")
        wait_until(lambda: _is_restoring(client), "the restore begins", WAIT_S, 0.02)
        new.disks[0].pull()

    assert restore.result().returncode == 0, restore.result().stderr
    new.verify()


def test_an_old_disk_saves_the_data_when_another_disk_dies_during_the_rebuild(tmp_path, stack):
    machine = Machine(tmp_path, stack, count=3)
    machine.entry.config["cluster"] = _SLOW_REPAIR
    machine.populate().write(30)
    machine.await_healthy()
    old = machine.disks[1]
    old.replaced()
    _await_log(machine, "new voter")
    _await_states(machine, data2="rebuilding")

    machine.disks[2].pull()
    wait_until(machine.unreadable, "the new disk lacks fragments")
    old.plug(machine.disks[2].path)

    machine.verify()
    assert "erase" not in machine.entry.log_path.read_text()


def test_a_recovery_continues_with_an_old_disk(tmp_path, stack):
    machine = Machine(tmp_path, stack).populate()
    old = machine.disks[1]
    machine.disks[1] = old.replaced()
    _await_log(machine, "a new disk has replaced")
    machine.entry.kill()
    for disk in machine.disks[:3]:
        disk.pull()
    old.plug()
    machine.disks[1] = old

    machine.recover()

    assert "an old disk, which takes its place again" in machine.preview
    machine.verify()
    machine.await_healthy()


def test_a_recovery_is_repeated_after_its_chosen_disk_has_died(tmp_path, stack):
    machine = Machine(tmp_path, stack, count=6).populate()
    machine.entry.stop()
    machine.disks[:2] = [each.replaced() for each in machine.disks[:2]]
    chosen = machine.require("machine", "recover", "--yes").partition("metadata in ")[2]
    next(each for each in machine.disks if chosen.startswith(f"{each.path}/")).pull()

    machine.recover()

    assert "archived metadata" in machine.preview
    machine.write(3)
    large = {key for key, size in machine.sizes.items() if size == LARGE}
    wait_until(lambda: large.isdisjoint(machine.unreadable()), "the large objects are readable")


@pytest.mark.timeout(600)
def test_a_machine_with_many_disks_survives_two_failures(tmp_path, stack):
    machine = Machine(tmp_path, stack, count=24).populate()

    machine.disks[0].pull()
    machine.disks[1].pull()

    machine.verify()
    machine.write(3)


@needs_mounts
def test_objects_that_lack_the_fragment_of_a_full_disk_survive_another_disk(tmp_path, stack):
    machine = Machine(tmp_path, stack, size_mib=256).populate()
    with (machine.disks[1].path / "other").open("wb", buffering=0) as file:
        while machine.disks[1].used_share < 0.96:
            file.write(bytes(_MIB))
    _await_states(machine, data2="full")
    for size_bytes in (LARGE, LARGE_TEXT):  # Compressed objects have their own read path.
        machine.retry(partial(machine.put, machine.client(), f"full-{size_bytes}", size_bytes))

    machine.disks[0].pull()  # This stops the node that also owns the fourth disk.
    _await_states(machine, data1="failed")

    machine.verify()
    (machine.disks[1].path / "other").unlink()  # A backup needs space for a copy of the index.
    machine.require("backup", tmp_path / "by-command", "--keep", 1)
    machine.entry.config["backup"] = {"target": str(tmp_path / "by-job"), "interval_s": 5}
    machine.restart()
    machine.verify()
    wait_until(lambda: any((tmp_path / "by-job" / COMPLETE).glob("*")), "a backup", WAIT_S)
