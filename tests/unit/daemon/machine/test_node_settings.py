"""The settings that a machine gives its nodes."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from rucket.cluster.machine_layout import layout_for
from rucket.config.tables.cluster import ClusterSettings
from rucket.daemon.machine.node_settings import MachineCluster
from rucket.model.encoding.bind_address import BindAddress


@pytest.mark.parametrize(
    ("configured", "is_encrypted"), [({}, True), ({"encrypt_bulk_data": False}, False)]
)
def test_bulk_data_is_encrypted_even_on_loopback_unless_the_operator_decides_otherwise(
    configured: dict, *, is_encrypted: bool
) -> None:
    names = list(layout_for(4).nodes)
    peers = {name: BindAddress("127.0.0.1", 9010 + 2 * n) for n, name in enumerate(names)}
    store = SimpleNamespace(layout=layout_for(4), secret="s" * 32)

    cluster = MachineCluster.of(ClusterSettings(**configured), store, names[0], peers)

    assert cluster.encrypt_bulk_data == is_encrypted
