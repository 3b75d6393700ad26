"""Directed scenarios for the fence, for uncertain commits and for a database that loses commits."""

from contextlib import contextmanager
from dataclasses import replace

from rucket.database.batches import encode_batch
from rucket.database.health import FAILING_S_MAX
from rucket.database.peers import PING_INTERVAL_S, SILENCE_S_MAX
from rucket.database.preparation import Preparer
from rucket.database.store import DatabaseStore
from rucket.database.writer import Writer
from rucket.model.errors import StorageFullError
from rucket.ports.database import DatabaseUnavailableError
from rucket.ports.log import LogEntry
from tests.simulation.cluster import scenarios
from tests.simulation.cluster.faults import block
from tests.simulation.cluster.limits import ORPHAN_INTERVAL_S
from tests.simulation.cluster.plan import Plan
from tests.simulation.consensus.cluster import replaced
from tests.simulation.s3_client import BUCKET
from tests.simulation.workload import KEYS


async def frozen_writer(cluster):
    """The writer freezes between computing and committing a batch, and resumes in a later term."""
    writer, prepare = cluster.leader, Preparer.prepare
    process = writer.node.process

    def prepare_and_freeze(*arguments):
        prepared = prepare(*arguments)
        if cluster.scheduler.current_process is process:
            process.pause()
        return prepared

    cluster.avoided.add(writer.name)
    with replaced(Preparer, "prepare", prepare_and_freeze):
        await cluster.write_all(KEYS[:2])
    await cluster.write_all(KEYS[:2])
    process.resume()
    cluster.avoided.clear()
    await cluster.read_all()


async def uncertain_commits(cluster):
    """A write succeeds at its first attempt, however the commit's statement fails."""
    for fault in ("unanswered", "late", "lost") * 2:
        cluster.server.next_append = fault
        assert await cluster.new_loader().write(KEYS[0])


def _reject(*_, **__):
    raise DatabaseUnavailableError("the disk is full")


async def rejected_commits(cluster):
    """Only batches fail. Every node quotes the error, and recovers without a client's write."""
    logs = [node.log for node in cluster.nodes.values()]
    with replaced(cluster.server.data, "append", _reject):
        write = cluster.client_tasks.spawn(cluster.write_all(KEYS[:1]), "write")
        await cluster.sleep(2 * FAILING_S_MAX)
        assert all("the disk is full" in log.view().database.commit_error for log in logs)
        assert not any(log.is_ready() for log in logs)
    await write


async def unreplicated_commit(cluster):
    """A batch becomes visible although the standby lacks it, and then the standby is promoted."""
    data, standbys = cluster.server.data, []
    observers, append = (data.on_append, data.file.on_commit), data.append

    def commit_without_standby(*arguments):
        if not standbys:
            standbys.append(data.backup())
            data.on_append = data.file.on_commit = lambda *_: None
            append(*arguments)
            data.confirm = data.begin_term = data.renew = _reject
        _reject()

    with replaced(data, "append", commit_without_standby):
        write = cluster.client_tasks.spawn(cluster.write_all(KEYS[:1]), "write")
        await cluster.until(lambda: standbys, "commit")
        await cluster.sleep(2 * SILENCE_S_MAX)
    data.restore(standbys[0])
    data.on_append, data.file.on_commit = observers
    del data.confirm, data.begin_term, data.renew
    await cluster.sleep(SILENCE_S_MAX)
    assert not any(node.has_detected_rollback for node in cluster.nodes.values())
    await write


async def isolated_writer(cluster):
    """A writer that reaches only the database yields to the other nodes."""
    writer = cluster.leader.name
    for other in sorted(cluster.nodes.keys() - {writer}):
        block(cluster, writer, other)
        block(cluster, other, writer)
    cluster.avoided.add(writer)
    await cluster.write_all(KEYS[:2])
    cluster.blocked.clear()
    cluster.avoided.clear()


@contextmanager
def _restored(cluster, backup):
    """Restores a backup, and later the newest state. The checker keeps the lost blobs live."""
    server, newest = cluster.server, cluster.server.data.backup()
    data, observers = server.data, (server.data.on_append, server.data.file.on_commit)
    data.on_append = data.file.on_commit = lambda *_: None
    data.restore(backup)
    cluster.age_orphans()
    yield
    data.restore(newest)
    data.on_append, data.file.on_commit = observers
    for node in cluster.nodes.values():
        node.resume()


async def _until_all_have_stopped(cluster):
    nodes = cluster.nodes.values()
    await cluster.until(lambda: all(it.has_detected_rollback for it in nodes), "stop of all nodes")


async def _write_after_backup(cluster):
    backup = cluster.server.data.backup()
    await cluster.write_all(KEYS)
    return backup


async def rollback(cluster):
    """The database loses commits while the nodes are running."""
    with _restored(cluster, await _write_after_backup(cluster)):
        await _until_all_have_stopped(cluster)


async def other_history(cluster):
    """The restored database has passed the old position and term when the nodes start again."""
    backup = await _write_after_backup(cluster)
    for node in cluster.nodes.values():
        node.halt()
        node.cut_power()
    while backup.head.mark.position <= cluster.server.data.head.mark.position:
        backup.begin_term(backup.head.mark, cluster.random.randbytes(16), "")
        entry = LogEntry(backup.head.mark.position + 1, 0, b"")
        backup.append(backup.head.mark, encode_batch([entry], {}), {})
    with _restored(cluster, backup):
        for node in cluster.nodes.values():
            node.resume()
        await _until_all_have_stopped(cluster)


async def last_commit(cluster):
    """All nodes lose power right after an acknowledgment, and the database loses that commit."""
    backup = cluster.server.data.backup()
    assert await cluster.new_loader().write(KEYS[0])
    _cut_all_power(cluster)
    with _restored(cluster, backup):
        for node in cluster.nodes.values():
            node.resume()
        await _until_all_have_stopped(cluster)


async def unaware_node(cluster):
    """A node stores the blobs of the lost commits, has never seen those commits, and runs alone."""
    unaware = next(node for node in cluster.nodes.values() if node is not cluster.leader)
    others = [node for node in cluster.nodes.values() if node is not unaware]
    cluster.server.cut_off.add(unaware.name)
    cluster.avoided.add(unaware.name)
    backup = await _write_after_backup(cluster)
    for node in cluster.nodes.values():
        node.halt()
    with _restored(cluster, backup):
        cluster.server.cut_off.clear()
        unaware.resume()
        await cluster.sleep(5 * ORPHAN_INTERVAL_S)
        for node in others:
            node.resume()
        await _until_all_have_stopped(cluster)
    cluster.avoided.clear()


async def _return_late(cluster, witness, others):
    """Starts the witness after the other nodes have had time to delete orphans."""
    await cluster.sleep(5 * ORPHAN_INTERVAL_S)
    witness.resume()
    await _until_all_have_stopped(cluster)
    for name in sorted(others):
        await cluster.nodes[name].forget_history()


async def absent_witness(cluster):
    """Only the writer has seen the lost commits, and a majority runs without that node."""
    witness = cluster.leader
    others = cluster.nodes.keys() - {witness.name}
    cluster.server.cut_off |= others
    cluster.avoided |= others
    backup = await _write_after_backup(cluster)
    for node in cluster.nodes.values():
        node.halt()
    with _restored(cluster, backup):
        cluster.server.cut_off.clear()
        for name in sorted(others):
            cluster.nodes[name].resume()
        await _return_late(cluster, witness, others)
    cluster.avoided.clear()


async def reported_commits(cluster):
    """The only witness of the lost commits has reported its mark before it went down."""
    witness = cluster.leader
    others = [node for node in cluster.nodes.values() if node is not witness]
    cluster.server.cut_off |= {node.name for node in others}
    cluster.avoided |= cluster.server.cut_off
    backup = await _write_after_backup(cluster)
    await cluster.sleep(2 * PING_INTERVAL_S)
    witness.halt()
    await cluster.sleep(2 * SILENCE_S_MAX)
    with _restored(cluster, backup):
        cluster.server.cut_off.clear()
        await cluster.until(lambda: all(it.has_detected_rollback for it in others), "detection")
    cluster.avoided.clear()


async def unseen_term(cluster):
    """A whole term is lost, and the writer of the term before it continues without the witness."""
    witness = next(node for node in cluster.nodes.values() if node is not cluster.leader)
    others = cluster.nodes.keys() - {witness.name}
    await cluster.sleep(2 * PING_INTERVAL_S)
    mark, accept = cluster.server.data.head.mark, Writer.accept

    def accept_in_later_terms(self, *arguments):
        if self.term_id != mark.term_id:  # A failed commit would end the first term.
            accept(self, *arguments)

    # The witness sends blobs, but the other nodes receive no newer mark.
    with (
        replaced(DatabaseStore, "newest_mark", lambda _: mark),
        replaced(Writer, "accept", accept_in_later_terms),
    ):
        await cluster.sleep(PING_INTERVAL_S)
        cluster.server.cut_off |= others
        cluster.avoided |= others
        backup = await _write_after_backup(cluster)
        witness.halt()
    with _restored(cluster, backup):
        cluster.server.cut_off.clear()
        await _return_late(cluster, witness, others)
    cluster.avoided.clear()


async def _protect(cluster, node):
    """Changes a bucket's access settings through a node, and returns whether that succeeded."""
    body = (
        b"<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy>"
        b"</PublicAccessBlockConfiguration>"
    )
    client = cluster.new_s3_client(node=node)
    _, response = await client.send("PUT", f"/{BUCKET}", "publicAccessBlock=", body=body)
    assert response.status in (200, 503)
    return response.status == 200


def _cut_all_power(cluster):
    for node in cluster.nodes.values():
        node.halt()
        node.cut_power()


async def lost_protection(cluster):
    """A protection is lost right after its acknowledgment, and its node does not return."""
    witness, backup = cluster.leader, cluster.server.data.backup()
    others = [node for node in cluster.nodes.values() if node is not witness]
    assert await _protect(cluster, witness)
    _cut_all_power(cluster)
    with _restored(cluster, backup):
        for node in others:
            node.resume()
        await cluster.sleep(2 * SILENCE_S_MAX)
        assert all(node.has_detected_rollback for node in others)
        for node in others:
            await node.forget_history()


async def unwitnessed_protection(cluster):
    """A protection does not succeed while only one node can record it."""
    witness = cluster.leader
    cluster.server.cut_off |= cluster.nodes.keys() - {witness.name}
    assert not await _protect(cluster, witness)
    cluster.server.cut_off.clear()
    await cluster.until(cluster.has_all_voters, "service")
    assert await _protect(cluster, witness)


async def unaware_minority(cluster):
    """A node keeps running while the majority acknowledges a protection that is then lost."""
    unaware = next(node for node in cluster.nodes.values() if node is not cluster.leader)
    others = [node for node in cluster.nodes.values() if node is not unaware]
    for node in others:
        block(cluster, unaware.name, node.name)
        block(cluster, node.name, unaware.name)
    cluster.server.cut_off.add(unaware.name)
    backup = cluster.server.data.backup()
    assert await _protect(cluster, cluster.leader)
    for node in others:
        node.halt()
    with _restored(cluster, backup):
        cluster.server.cut_off.clear()
        await cluster.until(unaware.log.is_ready, "new term")
        await cluster.sleep(2 * SILENCE_S_MAX)
        assert not await cluster.new_loader(unaware).delete(KEYS[0])
        cluster.blocked.clear()
        for node in others:
            node.resume()
        await _until_all_have_stopped(cluster)
        await unaware.forget_history()


def _fail_for_lack_of_space(_):
    raise StorageFullError("the disk is full")


async def unrecorded_deletion(cluster):
    """A node with a full disk acknowledges a deletion, and the database then loses that commit."""
    node, recorders = cluster.leader, [node.log._recorder for node in cluster.nodes.values()]
    ports = [recorder._ports for recorder in recorders]
    for recorder in recorders:
        recorder._ports = replace(recorder._ports, save_mark=_fail_for_lack_of_space)
    assert not await cluster.new_loader(node).delete(KEYS[0])
    for recorder, working in zip(recorders, ports, strict=True):
        if recorder is not node.log._recorder:
            recorder._ports = working
    await cluster.sleep(2 * PING_INTERVAL_S)
    backup = cluster.server.data.backup()
    assert await cluster.new_loader(node).delete(KEYS[1])
    _cut_all_power(cluster)
    with _restored(cluster, backup):
        for each in cluster.nodes.values():
            each.resume()
        await _until_all_have_stopped(cluster)


_STEPS = (
    frozen_writer,
    uncertain_commits,
    rejected_commits,
    unreplicated_commit,
    isolated_writer,
    rollback,
    other_history,
    last_commit,
    unaware_node,
    absent_witness,
    reported_commits,
    unseen_term,
    lost_protection,
    unwitnessed_protection,
    unaware_minority,
    unrecorded_deletion,
)
SCENARIOS = {
    **{it.__name__.replace("_", "-"): scenarios.Scenario(Plan(3), it) for it in _STEPS},
    **{it: scenarios.SCENARIOS[it] for it in ("growth", "power-cut", "rolling-restart")},
    **{it: scenarios.SCENARIOS[it] for it in ("rejoin", "disturb-disks", "disturb-conversion")},
}
