"""An upload that fails on a full disk is aborted on that full disk."""

from rucket.disk.os_disk import OsDisk
from tests.simulator.breakable_disk import BreakableDisk, Fault
from tests.unit.store.blobs.packed.packed_device import PackedDevice, close


def test_an_abort_needs_no_free_space(tmp_path):
    disk = BreakableDisk(OsDisk())
    device = PackedDevice(tmp_path, disk)
    writer = device.blobs.create(4)
    writer.write(b"body")
    disk.faults[str(tmp_path)] = Fault.FULL

    writer.abort()

    disk.faults.clear()
    device.put(10)
    close(device.blobs)
