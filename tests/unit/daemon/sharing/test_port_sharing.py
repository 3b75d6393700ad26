"""A gateway leaves the machine's port only to a node that can really do more."""

import pytest

from rucket.daemon.sharing.machine_board import MachineBoard, Readiness, Service
from rucket.daemon.sharing.port_sharing import is_outdone


@pytest.mark.parametrize(
    ("rival", "expected"),
    [
        (Readiness(Service.EVERYTHING, is_listening=True, checked_s=99), True),
        (Readiness(Service.READS, is_listening=True, checked_s=99), False),
        (Readiness(Service.EVERYTHING, is_listening=False, checked_s=99), False),
        (Readiness(Service.EVERYTHING, is_listening=True, checked_s=50), False),
    ],
    ids=["better", "equal", "not listening", "silent"],
)
def test_only_a_better_node_that_answers_takes_the_clients(rival, expected):
    assert is_outdone(Service.READS, [rival], 100) is expected


def test_a_gateway_is_compared_with_other_nodes_on_its_own_port():
    gateways = [(node, name) for node in "ab" for name in ("gateway-0", "gateway-1", "console")]
    board = MachineBoard("ab", gateways)
    for number, gateway in enumerate(gateways):
        board.readiness[gateway].write(Readiness(checked_s=number))

    assert [each.checked_s for each in board.rivals_of(("a", "gateway-0"))] == [3, 4]
    assert [each.checked_s for each in board.rivals_of(("a", "console"))] == [5]
    board.forget_node("b")
    assert board.rivals_of(("a", "console")) == [Readiness()]
