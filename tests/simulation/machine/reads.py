"""Writes that the nodes apply at different times, and the reads that a minority may serve."""

from collections import Counter
from contextlib import nullcontext
from random import Random
from types import SimpleNamespace

from rucket.daemon.sharing.machine_board import BoardLink
from rucket.service.health import minority_reads


class Reads:
    """Checks the real rule against the position that the metadata on each disk has reached."""

    def __init__(self, seed, nodes, counts):
        self._random, self._nodes, self._counts = Random(seed), nodes, counts
        self._applied, self._acknowledged = Counter(), 0

    def install(self, patch):
        """Replaces the rows of the index."""
        patch.setattr(minority_reads, "applied_position", lambda it: (it.applied, 0))
        patch.setattr(minority_reads, "cluster_nodes", lambda it: it.nodes if it.applied else [])

    def step(self, processes, board, *, has_majority):
        disks = {name: each.disks[0] for name, each in processes.items()}
        running = {name: disk for name, disk in disks.items() if self._nodes.is_readable(disk)}
        if has_majority:
            self._write(running, board)
        else:
            for name, disk in running.items():
                self._read(name, disk, board)

    def _write(self, running, board):
        self._acknowledged += self._random.random() < 0.5
        leader = self._random.choice(list(running))
        for name, disk in running.items():
            if name == leader or self._random.random() < 0.6:
                BoardLink(board, name).record_position(self._acknowledged)
                self._applied[disk] = self._acknowledged
                board.positions.record_barrier(name)

    def _read(self, name, disk, board):
        nodes = [SimpleNamespace(name=each) for each in self._nodes.voters]
        rows = SimpleNamespace(applied=self._applied[disk], nodes=nodes)
        context = SimpleNamespace(
            machine=BoardLink(board, name),
            index=SimpleNamespace(snapshot=lambda: nullcontext(rows)),
            allows_outdated_reads=False,
        )
        if minority_reads.may_read_without_majority(context):
            self._counts["read without a majority"] += 1
            assert rows.applied == self._acknowledged, f"{name} serves outdated reads"
