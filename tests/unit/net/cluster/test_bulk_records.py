"""The record layer of bulk connections."""

from __future__ import annotations

import hmac
import random
import struct

import pytest
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from rucket.model.encoding.raw_buffers import PAGE_SIZE_BYTES, address_of
from rucket.model.messages.bulk_handshake import BulkOffer, decode_offer
from rucket.model.messages.replica_messages import MalformedMessageError
from rucket.net.cluster import bulk_records
from rucket.net.cluster.bulk_connection import create_offer
from rucket.net.cluster.bulk_records import RecordReader, RecordWriter, create_record_layer

CLIENT_SECRET, SERVER_SECRET = b"c" * 32, b"s" * 32
BOTH_MODES = pytest.mark.parametrize("is_encrypted", [True, False])


def _pair(*, is_encrypted: bool = True) -> tuple[RecordWriter, RecordReader]:
    """Returns the client's writer and the server's reader."""
    client, server = (
        create_record_layer(CLIENT_SECRET, SERVER_SECRET, is_client=side, is_encrypted=is_encrypted)
        for side in (True, False)
    )
    return client[0], server[1]


def _record(writer: RecordWriter, header: bytes, *body: bytes) -> bytes:
    return b"".join(writer.seal(header, body))


def _feed(reader: RecordReader, data: bytes, step_bytes: int = 1 << 30) -> list[bytes]:
    """Fills the reader's buffers as `recvmsg_into` does."""
    messages, view = [], memoryview(data)
    while view:
        count = 0
        for space in reader.spaces():
            part = view[count : min(count + len(space), step_bytes)]
            space[: len(part)] = part
            count += len(part)
        messages += reader.advance(count)
        view = view[count:]
    return [bytes(message) for message in messages]


@BOTH_MODES
@pytest.mark.parametrize("step_bytes", [1, 7, 4099, 1 << 30])
def test_messages_survive_any_segmentation(*, is_encrypted: bool, step_bytes: int) -> None:
    rng = random.Random(step_bytes)
    sizes = [0, 1, 15, 16, 17, 0, 0, 300]
    if step_bytes > 100:
        sizes += [16_384, 16_300, 5, 1 << 20, 0, *[900] * 50, 70_001]
    messages = [(rng.randbytes(rng.randint(1, 200)), rng.randbytes(size)) for size in sizes]
    writer, reader = _pair(is_encrypted=is_encrypted)

    stream = b"".join(_record(writer, head, body[:5], body[5:]) for head, body in messages)

    assert _feed(reader, stream, step_bytes) == [head + body for head, body in messages]


@BOTH_MODES
def test_a_large_body_is_received_on_a_page_boundary(*, is_encrypted: bool) -> None:
    writer, reader = _pair(is_encrypted=is_encrypted)
    record = _record(writer, b"head", bytes(1 << 20))
    _feed(reader, record[:-1])
    reader.spaces()[0][:] = record[-1:]

    (message,) = reader.advance(1)

    assert address_of(message[len(b"head") :]) % PAGE_SIZE_BYTES == 0


def test_records_have_the_documented_format_across_a_key_update(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def expand(secret: bytes, info: bytes) -> bytes:
        return hmac.digest(secret, info + b"\x01", "sha256")

    assert bulk_records.KEY_USAGE_BYTES_MAX == 1 << 36, "both ends must agree on the limit"
    monkeypatch.setattr(bulk_records, "KEY_USAGE_BYTES_MAX", 3 * 16_384)
    extracted = hmac.digest(bytes(32), CLIENT_SECRET + SERVER_SECRET, "sha256")
    secret = expand(extracted, b"rucket-bulk/1 encrypted client")
    first, second = (AESGCM(expand(each, b"key")) for each in (secret, expand(secret, b"update")))
    sizes = struct.pack(">HI", 4, 5)
    expected = [
        sizes
        + first.encrypt(count.to_bytes(12), b"head", sizes)
        + body_cipher.encrypt((count + 1).to_bytes(12), b"hello", sizes)
        for count, body_cipher in [(1, first), (3, second)]
    ]
    writer, reader = _pair()

    assert [_record(writer, b"head", b"he", b"llo") for _ in expected] == expected
    assert _feed(reader, b"".join(expected)) == [b"headhello"] * 2


@BOTH_MODES
def test_every_altered_byte_of_a_sealed_field_is_rejected(*, is_encrypted: bool) -> None:
    record = _record(_pair(is_encrypted=is_encrypted)[0], b"header", b"body")
    for position in range(len(record) if is_encrypted else len(record) - len(b"body")):
        altered = bytearray(record)
        altered[position] ^= 1
        reader = _pair(is_encrypted=is_encrypted)[1]
        # A larger header size makes the reader wait for more bytes.
        padding = bytes(256) if position < 2 else b""
        with pytest.raises(MalformedMessageError):
            _feed(reader, bytes(altered) + padding)


@BOTH_MODES
@pytest.mark.parametrize("order", [(0, 0), (0, 2), (1,)], ids=["replay", "drop", "reorder"])
def test_a_record_is_valid_only_at_its_position(
    *, is_encrypted: bool, order: tuple[int, ...]
) -> None:
    writer, reader = _pair(is_encrypted=is_encrypted)
    records = [_record(writer, b"same", b"same") for _ in range(3)]
    for number in order[:-1]:
        assert _feed(reader, records[number]) == [b"samesame"]

    with pytest.raises(MalformedMessageError, match="failed authentication"):
        _feed(reader, records[order[-1]])


@pytest.mark.parametrize(
    "difference",
    [
        {"is_client": True},
        {"is_encrypted": False},
        {"client_secret": b"x" * 32},
        {"server_secret": b"x" * 32},
    ],
    ids=lambda difference: next(iter(difference)),
)
def test_a_record_is_valid_only_for_its_connection_direction_and_mode(difference: dict) -> None:
    secrets = {"client_secret": CLIENT_SECRET, "server_secret": SERVER_SECRET}
    arguments = secrets | {"is_client": False, "is_encrypted": True} | difference

    with pytest.raises(MalformedMessageError, match="failed authentication"):
        _feed(create_record_layer(**arguments)[1], _record(_pair()[0], b"header"))


@BOTH_MODES
def test_a_truncated_record_yields_no_message(*, is_encrypted: bool) -> None:
    record = _record(_pair(is_encrypted=is_encrypted)[0], b"header", b"body")

    for end in range(len(record)):
        assert _feed(_pair(is_encrypted=is_encrypted)[1], record[:end]) == []


def test_an_offer_has_a_new_secret_that_its_repr_omits() -> None:
    offer = create_offer(b"region=")
    lines = (line.partition(b": ") for line in offer.encode().split(b"\r\n"))

    assert decode_offer((name, value) for name, _, value in lines) == offer
    assert create_offer(b"region=").secret != offer.secret
    assert repr(offer) == repr(BulkOffer(b"", b"region="))


@pytest.mark.parametrize("secret", [b"", b"00" * 31, b"zz" * 32, b"\xff" * 64])
def test_an_offer_needs_a_whole_secret(secret: bytes) -> None:
    with pytest.raises(MalformedMessageError):
        decode_offer([(b"upgrade", b"rucket-bulk/1"), (b"x-rucket-bulk-secret", secret)])
