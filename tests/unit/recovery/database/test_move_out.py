"""A move never retires the database in favor of missing metadata."""

from contextlib import closing

import pytest

from rucket.cluster.log.awaited_nodes import AwaitedNodes
from rucket.database.binding import read_binding, write_binding
from rucket.database.local_copy import LocalCopy
from rucket.model.errors import OperatingError
from rucket.model.records import ClusterNode, NodeState
from rucket.ports.database import Status
from rucket.ports.index import Table
from rucket.recovery.database.move_out import move_out
from rucket.state.rows import REGION_NODE
from rucket.store.wal.repair import create_empty_log
from rucket.store.wal.segment_files import segment_names
from tests.simulator.database import MemoryDatabase


def test_a_database_without_its_rows_is_not_copied(node):
    MemoryDatabase().file.copy_onto(node.database.file)

    with pytest.raises(OperatingError, match="is incomplete"):
        move_out(node, is_confirmed=True)
    assert node.database.head.status is Status.ACTIVE


def test_a_move_is_not_cancelled_after_the_embedded_metadata_was_deleted(node):
    unused = node.database.head.mark._replace(term=0, term_id=b"")
    node.database.replace_head(node.database.head, unused, Status.ACTIVE)
    write_binding(node.directory.disk, node.directory.database_binding, unused)

    with pytest.raises(OperatingError, match="cannot be cancelled"):
        move_out(node, is_confirmed=True)
    assert node.database.head.status is Status.ACTIVE


def _prepare_and_drop_tables(node, term):
    mark = node.database.head.mark._replace(term=term)
    directory, archive = node.directory, node.embedded_archive(mark)
    write_binding(directory.disk, directory.database_binding, mark)
    directory.disk.make_directory(archive.root)
    create_empty_log(archive.disk, archive.log, 1, 1, node.random)
    node.database.drop()
    return mark


def test_an_unfinished_move_is_cancelled_without_its_tables(node):
    directory = node.directory
    _prepare_and_drop_tables(node, term=0)

    assert "would return" in move_out(node, is_confirmed=False)
    assert not segment_names(directory.disk, directory.log)
    assert "cancelled" in move_out(node, is_confirmed=True)

    assert segment_names(directory.disk, directory.log)
    assert read_binding(directory.disk, directory.database_binding) is None


@pytest.mark.parametrize("witness", ["binding", "copy"])
def test_a_node_that_has_used_the_database_keeps_its_old_metadata_archived(node, witness):
    mark = _prepare_and_drop_tables(node, term=int(witness == "binding"))
    if witness == "copy":
        node.directory.disk.make_directory(f"{node.directory.root}/index")
        with closing(node.open_index(node.directory.index)) as index:
            LocalCopy(index, mark, lambda _: None, None).replace(mark._replace(term=1), {})

    with pytest.raises(OperatingError, match="has no Rucket tables"):
        move_out(node, is_confirmed=True)
    assert not segment_names(node.directory.disk, node.directory.log)


def test_a_node_that_cancels_without_tables_waits_for_the_nodes_in_its_index(node):
    """Three of five voters form a Raft quorum, even if the other nodes used the database."""
    archive = node.embedded_archive(_prepare_and_drop_tables(node, term=0))
    archive.disk.make_directory(f"{archive.root}/index")
    with closing(node.open_index(archive.index)) as index, index.transaction() as rows:
        for name, state in (
            ("one", NodeState.MEMBER),
            ("two", NodeState.MEMBER),
            ("x", NodeState.GONE),
        ):
            rows.put(
                Table.REGION_NODES,
                name.encode(),
                REGION_NODE.encode(ClusterNode(name, "", state=state)),
            )

    assert "until every node has started" in move_out(node, is_confirmed=True)

    assert AwaitedNodes(node.directory.disk, node.directory.raft_log).load() == {"one", "two"}
