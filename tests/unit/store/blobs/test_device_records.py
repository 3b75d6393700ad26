"""What devices say of themselves, and what a node knows of them."""

from __future__ import annotations

from dataclasses import asdict, replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.store.blobs.device_records import (
    DEVICE_IDENTITY,
    DEVICE_REGISTRY,
    DeviceIdentity,
    DeviceUse,
    KnownDevice,
)
from tests.golden.values import DEVICE, DEVICES

_TEXTS = st.text(st.characters(exclude_categories=["Cs"]))


@given(st.builds(DeviceIdentity, _TEXTS, _TEXTS, st.integers(0, 255)))
def test_an_identity_reads_back_as_written(identity: DeviceIdentity) -> None:
    """Whatever its fields are."""
    assert DEVICE_IDENTITY.decode(DEVICE_IDENTITY.encode(identity), "x") == identity


_DEVICES = st.builds(
    KnownDevice,
    st.integers(0, 255),
    _TEXTS,
    _TEXTS,
    st.sampled_from(DeviceUse),
    was_drained=st.booleans(),
    is_forgotten=st.booleans(),
)


@given(st.lists(_DEVICES).map(tuple))
def test_a_registry_reads_back_as_written(devices: tuple[KnownDevice, ...]) -> None:
    """Whatever the paths are."""
    assert DEVICE_REGISTRY.decode(DEVICE_REGISTRY.encode(devices), "x") == devices


def test_a_registry_of_before_devices_were_forgotten_is_read() -> None:
    """None is forgotten in it."""
    devices = [asdict(device) for device in DEVICES]
    for device in devices:
        del device["is_forgotten"]
    earlier = replace(DEVICE_REGISTRY, to_json=lambda _: {"devices": devices})

    text = earlier.encode(())

    assert DEVICE_REGISTRY.decode(text, "x") == DEVICES


def test_a_changed_bit_is_found_or_harmless() -> None:
    """Every single one, of both files."""
    for offset in range(len(DEVICE_IDENTITY.encode(DEVICE)) * 8):
        damaged = _flipped(DEVICE_IDENTITY.encode(DEVICE), offset)
        try:
            assert DEVICE_IDENTITY.decode(damaged, "x") == DEVICE
        except CorruptionError, UnknownFormatError:
            continue
    for offset in range(len(DEVICE_REGISTRY.encode(DEVICES)) * 8):
        damaged = _flipped(DEVICE_REGISTRY.encode(DEVICES), offset)
        try:
            assert DEVICE_REGISTRY.decode(damaged, "x") == DEVICES
        except CorruptionError, UnknownFormatError:
            continue


def _flipped(data: bytes, bit: int) -> bytes:
    damaged = bytearray(data)
    damaged[bit // 8] ^= 1 << bit % 8
    return bytes(damaged)


@pytest.mark.parametrize("text", [b"", b"{}", b"[]", b"7", b"nonsense", b'{"check": 0}'])
def test_anything_else_is_corrupt(text: bytes) -> None:
    """Also what is JSON."""
    with pytest.raises(CorruptionError):
        DEVICE_IDENTITY.decode(text, "x")
    with pytest.raises(CorruptionError):
        DEVICE_REGISTRY.decode(text, "x")


def test_a_newer_format_is_refused() -> None:
    """And never guessed."""
    text = DEVICE_IDENTITY.encode(DEVICE).replace(b'"format_version": 1', b'"format_version": 2')

    with pytest.raises(UnknownFormatError):
        DEVICE_IDENTITY.decode(text, "x")
