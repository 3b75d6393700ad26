"""The budget of a data directory while the checkpoint job allocates its held space."""

from rucket.disk.os_disk import OsDisk
from rucket.store.checkpoints.held_space import adjust_placeholders, placeholder_bytes
from rucket.store.checkpoints.metadata_space import MetadataSpace
from rucket.store.space_budget import Purpose

MIB = 1024 * 1024


def test_space_that_is_allocated_during_a_measurement_is_not_counted_twice(tmp_path):
    checkpoints = str(tmp_path / "checkpoints")

    class SmallDisk(OsDisk):
        def capacity_bytes(self, _path):
            return 64 * MIB

        def free_bytes(self, _path):
            return 20 * MIB - placeholder_bytes(self, checkpoints)

    class BusyDisk(SmallDisk):
        def free_bytes(self, path):
            adjust_placeholders(space_on(SmallDisk()))
            return super().free_bytes(path)

    def space_on(disk):
        log = str(tmp_path / "wal")
        return MetadataSpace(disk, str(tmp_path), log, checkpoints, lambda: 8 * MIB)

    assert space_on(BusyDisk()).measure().budget.available_bytes(Purpose.METADATA) == 7 * MIB
    assert placeholder_bytes(OsDisk(), checkpoints) == 9 * MIB
