"""Runs hold the same bytes as PyECLib's pieces, and their memory is bounded and never shared."""

import random
import threading
import tracemalloc

import pytest
from pyeclib.ec_iface import ECDriver

from rucket.cluster import erasure, fragment_runs
from rucket.cluster.erasure import Coder, Profile
from rucket.cluster.fragment_runs import RunEncoder
from rucket.model.encoding import raw_buffers
from rucket.model.encoding.raw_buffers import PAGE_SIZE_BYTES, address_of
from rucket.service.data.upload_memory import TransferMemory, UploadMemory

MIB = 1024 * 1024


@pytest.fixture
def dirty_memory(monkeypatch):
    """Fills each new buffer with the bytes of an earlier upload."""
    monkeypatch.setattr(raw_buffers, "uninitialized", lambda size: bytearray(b"\xa5") * size)


class RandomBudget:
    def __init__(self, rng):
        self._rng, self.reserved_bytes = rng, 0

    def reserve(self, size_bytes, _):
        is_granted = self._rng.random() < 0.6
        self.reserved_bytes += size_bytes * is_granted
        return is_granted

    def release(self, size_bytes):
        self.reserved_bytes -= size_bytes


def reference_fragments(profile, data):
    driver = ECDriver(k=profile.data_count, m=profile.parity_count, ec_type="isa_l_rs_cauchy")
    step = erasure.STRIPE_SIZE_BYTES
    stripes = [driver.encode(data[start : start + step]) for start in range(0, len(data), step)]
    return list(map(b"".join, zip(*stripes, strict=True)))


def check_blob(profile, size_bytes, rng):
    """Keeps every run until the end, as a hung link would."""
    data, budget, sent = rng.randbytes(size_bytes), RandomBudget(rng), []
    encoder, start = RunEncoder(Coder(profile), size_bytes, budget), 0
    while start < size_bytes:
        chunk = bytearray(data[start : start + rng.randint(0, 2 * erasure.STRIPE_SIZE_BYTES)])
        encoder.write(chunk, sent.append)
        start += len(chunk)
        chunk[:] = bytes(len(chunk))
    encoder.close()

    assert list(map(b"".join, zip(*sent, strict=True))) == reference_fragments(profile, data)
    assert {address_of(run) % PAGE_SIZE_BYTES for runs in sent for run in runs} == {0}
    assert not any(len(runs[0]) % fragment_runs.RUN_ALIGNMENT_BYTES for runs in sent[:-1])
    assert (encoder.remaining_bytes, budget.reserved_bytes) == (0, 0)


@pytest.mark.usefixtures("dirty_memory")
@pytest.mark.parametrize("has_library", [True, False])
def test_the_fragments_equal_those_of_pyeclib_for_any_profile_and_size(monkeypatch, has_library):
    monkeypatch.setattr(erasure, "STRIPE_SIZE_BYTES", 1024)
    monkeypatch.setattr(fragment_runs, "RUN_SIZE_BYTES", 1024)
    monkeypatch.setattr(fragment_runs, "RUN_ALIGNMENT_BYTES", 256)
    if not has_library:
        monkeypatch.setattr(erasure, "load_library", lambda: None)
    rng = random.Random(1)
    for _ in range(300):
        last_bytes = rng.choice([rng.randint(1, 40), rng.randint(1, 1024), 1023, 1024])
        profile = Profile(rng.randint(2, 16), rng.randint(1, 16))
        check_blob(profile, 1024 * rng.choice([0, 1, rng.randrange(40)]) + last_bytes, rng)


@pytest.mark.usefixtures("dirty_memory")
@pytest.mark.parametrize("counts", [(2, 1), (2, 2), (3, 2), (8, 4)])
@pytest.mark.parametrize("size_bytes", [MIB + 1, 4 * MIB, 5 * MIB - 1])
def test_the_fragments_equal_those_of_pyeclib_at_full_scale(counts, size_bytes):
    check_blob(Profile(*counts), size_bytes, random.Random(size_bytes))


def test_a_running_upload_shrinks_its_runs_under_memory_pressure():
    memory, sizes = UploadMemory(64 * MIB), []
    budget = TransferMemory(memory, threading.Lock())
    encoder = RunEncoder(Coder(Profile(4, 2)), 100 * MIB, budget)

    def write(stripe_count):
        encoder.write(bytes(stripe_count * MIB), lambda runs: sizes.append(len(runs[0])))

    write(4)
    assert memory.transfer_bytes >= 2 * 6 * MIB
    memory.held_bytes = 30 * MIB
    write(2)
    assert memory.transfer_bytes == 0
    memory.held_bytes = 0
    write(4)

    assert sizes == [MIB, MIB // 4, MIB // 4, MIB]


def test_a_stalled_upload_without_a_reservation_holds_only_one_stripe():
    budget, data = TransferMemory(UploadMemory(MIB), threading.Lock()), bytes(3 * MIB - 1)
    encoder = RunEncoder(Coder(Profile(2, 2)), 100 * MIB, budget)
    tracemalloc.start()
    try:
        encoder.write(data, lambda _: None)
        held_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert held_bytes < 1.5 * MIB


def test_bytes_beyond_the_announced_size_are_counted_but_not_encoded():
    profile, sent = Profile(2, 2), []
    encoder = RunEncoder(Coder(profile), 5, None)

    encoder.write(b"1234567", sent.append)
    encoder.write(b"8", sent.append)

    assert (sent, encoder.remaining_bytes) == ([reference_fragments(profile, b"12345")], -3)


@pytest.mark.parametrize("sizes", [[85] * 3, [85] * 5, [84] * 4, [85, 85, 85, 86]])
def test_pieces_that_do_not_match_the_stripe_are_rejected(sizes):
    pieces = [memoryview(bytearray(size)) for size in sizes]

    with pytest.raises(ValueError, match="do not match"):
        Coder(Profile(2, 2)).encode_in_place(pieces, 10)
