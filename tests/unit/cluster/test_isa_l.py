"""The direct calls to ISA-L give the same bytes as PyECLib, which remains the fallback."""

import random
import zlib
from types import SimpleNamespace

import pytest
from pyeclib.ec_iface import ECDriver

from rucket.cluster import erasure, isa_l
from rucket.cluster.erasure import STRIPE_SIZE_BYTES, Coder, Profile
from rucket.cluster.fragment_runs import RunEncoder
from rucket.model.errors import CorruptionError

STRIPE = random.Random(1).randbytes(STRIPE_SIZE_BYTES)


def reference_pieces(profile):
    driver = ECDriver(k=profile.data_count, m=profile.parity_count, ec_type="isa_l_rs_cauchy")
    return driver.encode(STRIPE)


def encode(coder, stripe):
    pieces = []
    RunEncoder(coder, len(stripe), None).write(stripe, pieces.extend)
    return pieces


class HeadersOnly:
    """A PyECLib driver that can no longer code anything."""

    def __init__(self, driver):
        self.get_metadata = driver.get_metadata


@pytest.mark.parametrize("counts", [(2, 1), (2, 2), (3, 2), (4, 2), (7, 3), (8, 4), (16, 16)])
def test_full_stripes_are_encoded_and_rebuilt_to_the_same_bytes_without_pyeclib(counts):
    profile, rng = Profile(*counts), random.Random(2)
    coder, expected = Coder(profile), reference_pieces(profile)
    encode(coder, b"the first stripe runs the trial")
    coder._driver = HeadersOnly(coder._driver)

    assert encode(coder, STRIPE) == expected
    for number in range(profile.fragment_count):
        others = rng.sample(expected[:number] + expected[number + 1 :], profile.data_count)
        assert coder.rebuild(others, number) == expected[number]
    last = [memoryview(each) for each in expected[-profile.data_count :]]
    assert b"".join(coder.data_of(last)) == STRIPE


def test_the_pieces_do_not_change_when_the_caller_reuses_its_buffer():
    buffer, profile = bytearray(STRIPE), Profile(4, 2)

    pieces = encode(Coder(profile), memoryview(buffer))
    buffer[:] = bytes(len(buffer))

    assert pieces == reference_pieces(profile)


@pytest.mark.parametrize("fault", ["missing", "wrong", "other headers"])
def test_pyeclib_takes_over_if_the_library_is_missing_or_disagrees(monkeypatch, fault):
    if fault == "missing":
        monkeypatch.setattr(erasure, "load_library", lambda: None)
    elif fault == "other headers":
        monkeypatch.setattr(erasure, "zlib", SimpleNamespace(crc32=lambda _: 0))
    else:
        monkeypatch.setattr(isa_l.CauchyCode, "compute", lambda *_: None)
    coder, expected = Coder(Profile(4, 2)), reference_pieces(Profile(4, 2))

    assert encode(coder, STRIPE) == expected
    assert coder.rebuild(expected[2:], 0) == expected[0]


def test_a_repeated_piece_does_not_count_twice():
    coder, pieces = Coder(Profile(4, 2)), reference_pieces(Profile(4, 2))

    with pytest.raises(CorruptionError):
        coder.rebuild([pieces[1], pieces[1], pieces[2], pieces[3]], 0)


@pytest.mark.parametrize(
    ("sources", "target"),
    [
        ({0: bytes(64), 1: bytes(63)}, bytearray(64)),
        ({0: bytes(64), 1: bytes(64)}, bytearray(63)),
        ({0: bytes(64)}, bytearray(64)),
        ({0: bytes(64), 4: bytes(64)}, bytearray(64)),
        ({0: bytes(64), 1: bytes(64)}, bytes(64)),
    ],
)
def test_buffers_that_do_not_fit_never_reach_the_library(sources, target):
    code = isa_l.CauchyCode(isa_l.load_library(), 2, 2)
    views = {number: memoryview(each) for number, each in sources.items()}

    with pytest.raises(ValueError, match="differ in size"):
        code.compute(views, {2: memoryview(target)})


@pytest.mark.parametrize("has_library", [True, False])
def test_crc32_equals_zlib(monkeypatch, has_library):
    if not has_library:
        monkeypatch.setattr(isa_l, "load_library", lambda: None)
    seeded = random.Random(2)
    for size_bytes in (0, 1, 32 * 1024 - 1, 32 * 1024, *seeded.sample(range(len(STRIPE)), 20)):
        start, previous = seeded.randrange(64), seeded.getrandbits(32)
        data = STRIPE[start : start + size_bytes]
        for each in (data, bytearray(data), memoryview(STRIPE)[start : start + size_bytes]):
            assert isa_l.crc32(each, previous) == zlib.crc32(data, previous)
