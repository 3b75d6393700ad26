"""The gate for large transfers between nodes. It counts calls and bytes, and measures no time.

Python is fast enough only while each call moves about a megabyte. `test_slots.py` counts the reads
for several slots, and `tests/storage/test_direct_reads.py` counts the reads on one machine.
"""

import random
from collections import defaultdict
from contextlib import nullcontext

import pytest

from rucket.cluster.blobs import coded_blobs
from rucket.cluster.blobs.blob_fetching import BlobFetcher
from rucket.cluster.blobs.census import take_census
from rucket.cluster.blobs.replicated_blobs import DurabilityLevel, Redundancy
from rucket.cluster.erasure import Profile, coder_for
from rucket.cluster.fragments import hedge_delay
from rucket.cluster.fragments.hedge_delay import HedgeDelay
from rucket.cluster.isa_l import CauchyCode
from rucket.net.cluster import link_client, peer_liveness
from rucket.net.cluster.bulk_records import RecordReader
from rucket.store.blobs.files.file_blobs import FileBlobWriter
from rucket.wire.internode import link_server
from tests.unit.cluster.keeping import Keeping
from tests.unit.cluster.loopback_cluster import WAIT_S_MAX, read, running_cluster, write
from tests.unit.fakes import FakeClock

MIB = 1024 * 1024
DATA = random.Random(1).randbytes(16 * MIB)


@pytest.fixture
def node(tmp_path, monkeypatch):
    """One of six nodes with 4+2 coding. A busy machine causes no hedged or repeated requests."""
    for module, name in (
        (hedge_delay, "HEDGE_AFTER_S"),
        (hedge_delay, "HEDGE_AFTER_S_MAX"),
        (link_client, "LAG_S"),
        (link_client, "READ_STALL_S_MAX"),
        (link_server, "READ_S_MAX"),
        (peer_liveness, "WAIT_S_MAX"),
    ):
        monkeypatch.setattr(module, name, WAIT_S_MAX)
    monkeypatch.setattr(peer_liveness, "is_dead", lambda *_: False)
    redundancy = Redundancy(level=DurabilityLevel.DURABLE, fragments_from_bytes=1)
    with running_cluster(tmp_path, 6, redundancy) as cluster:
        yield Keeping(cluster, tmp_path)


@pytest.fixture
def calls(monkeypatch):
    """The sizes of the bulk records, coding calls and disk writes that move object data."""
    sizes = defaultdict(list)

    def observe(kind, owner, name, size_of):
        method = getattr(owner, name)

        def observed(self, data, *rest):
            if size_of(data) > 4096:
                sizes[kind].append(size_of(data))
            return method(self, data, *rest)

        monkeypatch.setattr(owner, name, observed)

    observe("records", RecordReader, "_end_message", len)
    observe("coding", CauchyCode, "compute", lambda sources: sum(map(len, sources.values())))
    observe("writes", FileBlobWriter, "write", len)
    return sizes


def _counts_and_mib(calls):
    return {kind: (len(sizes), round(sum(sizes) / MIB)) for kind, sizes in calls.items()}


@pytest.mark.parametrize("data_count", range(2, 17))
def test_no_run_of_a_repair_exceeds_the_size_limit_of_a_read(data_count):
    coder = coder_for(Profile(data_count, 2))
    reader = coded_blobs.FragmentReader(
        b"", coder, None, 1 << 30, (), is_sequential=True, hedging=HedgeDelay(FakeClock())
    )

    assert MIB // 2 <= reader._run_stripes * reader.piece_size_bytes <= 4 * MIB


def test_a_large_write_and_its_repair_stay_within_their_budgets(node, calls):
    blob_id = write(node.cluster.blobs[0], DATA)

    assert _counts_and_mib(calls) == {"records": (20, 20), "coding": (16, 16), "writes": (24, 24)}

    node.put("key", blob_id, len(DATA))
    lost = read(node.own, blob_id)
    number = coder_for(Profile(4, 2)).parse_header(lost).number
    node.own.delete(blob_id)
    (census,) = take_census(node.own, node.members, [blob_id])
    calls.clear()

    fetcher = BlobFetcher(
        node.own, node.members, node.log.index, nullcontext(), HedgeDelay(FakeClock())
    )
    sum(fetcher.build_fragment(census, number, lambda: True))

    assert _counts_and_mib(calls) == {"records": (8, 16), "coding": (2, 16), "writes": (2, 4)}
    assert read(node.own, blob_id) == lost
