"""When a machine may serve reads without the majority of its nodes."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from rucket.daemon.sharing.machine_board import BoardLink, MachineBoard
from rucket.model.records import ClusterNode
from rucket.ports.machine import DiskStatus, MachineDisk, MachineView
from rucket.service.health import minority_reads

_NODES = ("node-1", "node-2", "node-3")


@pytest.mark.parametrize(
    ("facts", "is_current", "is_allowed_by_setting"),
    [
        ({}, True, True),
        ({"applied": 6}, False, True),
        ({"has_passed_barrier": False}, False, True),
        ({"nodes": (*_NODES, "on-another-machine")}, False, True),
        ({"applied": 6, "failed": _NODES[2:]}, False, False),
        ({"applied": 0, "nodes": ()}, False, False),
    ],
    ids=["current", "behind", "restarted", "in a cluster", "during an election", "empty index"],
)
def test_reads_need_every_applied_write_or_the_setting(
    monkeypatch, facts, is_current, is_allowed_by_setting
):
    usual = {"applied": 7, "has_passed_barrier": True, "nodes": _NODES, "failed": _NODES[1:]}
    facts = SimpleNamespace(**usual | facts)
    board = MachineBoard(_NODES, [])
    states = {name: DiskStatus.FAILED if name in facts.failed else DiskStatus.OK for name in _NODES}
    disks = (MachineDisk(name, states[name], node=name, has_metadata=True) for name in _NODES)
    board.view.write(MachineView(tuple(disks)))
    if facts.has_passed_barrier:
        board.positions.record_barrier("node-1")
    BoardLink(board, "node-3").record_position(7)
    board.forget_node("node-3")
    BoardLink(board, "node-3").record_position(0)  # It has restarted on an empty disk.
    rows = [ClusterNode(name, "") for name in facts.nodes]
    monkeypatch.setattr(minority_reads, "applied_position", lambda _: (facts.applied, 0))
    monkeypatch.setattr(minority_reads, "cluster_nodes", lambda _: rows)

    verdicts = [
        minority_reads.may_read_without_majority(
            SimpleNamespace(
                machine=BoardLink(board, "node-1"),
                index=SimpleNamespace(snapshot=nullcontext),
                allows_outdated_reads=setting,
            )
        )
        for setting in (False, True)
    ]

    assert verdicts == [is_current, is_allowed_by_setting]
