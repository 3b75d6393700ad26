"""More seeds: ``python -m tests.simulation.machine 0..1000``."""

from collections import Counter

import pytest

from rucket.daemon.machine.disk_set import DiskSet
from rucket.daemon.machine.rebuilding import Rebuilding
from rucket.daemon.sharing.machine_board import AppliedPositions, MachineBoard
from tests.simulation.machine.run import MachineFailedError, run_seed

_SEEDS = range(25)

_PLANTED_BUGS = {
    "it is not read": (Rebuilding, "sources", property(lambda _: {})),
    "is still needed": (DiskSet, "is_complete", property(lambda disks: disks.has_all_disks)),
    "serves outdated reads": (AppliedPositions, "required_of", lambda *_: 1),
    "still accepts direct writes": (MachineBoard, "forget_node", lambda *_, **__: None),
    "without a majority": (
        Rebuilding,
        "_adopt",
        lambda self, *_, **__: self._disks.adopt(self._disks.replacements),
    ),
}


def test_no_disk_is_written_off_early():
    counts = Counter()

    for seed in _SEEDS:
        run_seed(seed, counts=counts)

    situations = {"added", "replaced", "read from an old disk", "erasure advised", "healed"}
    assert set(counts) == {*situations, "read without a majority"}


@pytest.mark.parametrize("finding", _PLANTED_BUGS)
def test_a_planted_bug_is_found(finding, monkeypatch):
    monkeypatch.setattr(*_PLANTED_BUGS[finding])

    with pytest.raises(MachineFailedError, match=finding):
        list(map(run_seed, _SEEDS))
