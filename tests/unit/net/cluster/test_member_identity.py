"""Members know each other by one secret, whatever speaks over the connection."""

from __future__ import annotations

import asyncio
import http.client
import ssl
from itertools import pairwise
from typing import TYPE_CHECKING

import pytest

from rucket.net.cluster.member_identity import (
    CLOCK_SKEW_DAYS_MAX,
    NO_PEER_KEY,
    MemberIdentity,
    derive_key,
    peer_name,
    server_name,
)
from rucket.runtime.system import SystemClock
from tests.unit.net.http.serving import Served, serve

if TYPE_CHECKING:
    from collections.abc import Callable

SECRET = "0123456789abcdef" * 2
KEY, NEXT_KEY = "fedcba9876543210" * 2, "00112233445566778899aabbccddeeff"
DAY_MS = 24 * 60 * 60 * 1000


class _ClockApart(SystemClock):
    def __init__(self, days: float) -> None:
        self._days = days

    def wall_ms(self) -> int:
        return super().wall_ms() + round(self._days * DAY_MS)


def _identity(name: str, secret: str = SECRET, clock_days: float = 0) -> MemberIdentity:
    return MemberIdentity(name, secret, _ClockApart(clock_days))


def _shake_hands(
    client: MemberIdentity, server: MemberIdentity, expected: str
) -> tuple[ssl.SSLObject, ssl.SSLObject]:
    """In memory; the client expects a member of the name `expected`."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = (
        client.client.wrap_bio(to_client, to_server, server_hostname=server_name(expected)),
        server.server.wrap_bio(to_server, to_client, server_side=True),
    )
    waiting = list(ends)
    while waiting:
        for end in list(waiting):
            try:
                end.do_handshake()
            except ssl.SSLWantReadError:
                continue
            waiting.remove(end)
    return ends


def test_each_side_learns_who_the_other_one_is() -> None:
    """From one secret alone, over TLS 1.3."""
    client, server = _shake_hands(_identity("node-1"), _identity("node-2"), "node-2")

    assert (peer_name(client), peer_name(server)) == ("node-2", "node-1")
    assert client.version() == "TLSv1.3"


@pytest.mark.parametrize("days", [1 - CLOCK_SKEW_DAYS_MAX, -30, 30, CLOCK_SKEW_DAYS_MAX - 1])
def test_clocks_may_be_days_apart(days: float) -> None:
    """In either direction, on either side."""
    here, there = _identity("here"), _identity("there", clock_days=days)

    _shake_hands(here, there, "there")
    _shake_hands(there, here, "here")


@pytest.mark.parametrize(
    ("server", "message"),
    [
        (
            lambda: _identity("b", "another secret" * 3),
            "self-signed certificate in certificate chain",
        ),
        (lambda: _identity("c"), "Hostname mismatch"),
        (lambda: _identity("b", clock_days=CLOCK_SKEW_DAYS_MAX + 1), "not yet valid"),
    ],
    ids=["secret", "name", "clock"],
)
def test_who_cannot_be_the_member_is_refused(
    server: Callable[[], MemberIdentity], message: str
) -> None:
    """Before anything is said."""
    with pytest.raises(ssl.SSLCertVerificationError, match=message):
        _shake_hands(_identity("a"), server(), "b")


def _with_keys(name: str, keys: list[str], secret: str = SECRET) -> MemberIdentity:
    return MemberIdentity(name, secret, SystemClock(), peer_keys=keys)


@pytest.mark.parametrize(("old", "new"), [(NO_PEER_KEY, KEY), (KEY, NEXT_KEY)])
def test_members_one_step_of_a_rotation_apart_know_each_other(old: str, new: str) -> None:
    """Whichever of them connects."""
    for before, after in pairwise([[old], [old, new], [new, old], [new]]):
        for here, there in ((before, after), (after, before), (after, after)):
            ends = _shake_hands(_with_keys("a", here), _with_keys("b", there), "b")

            assert [peer_name(end) for end in ends] == ["b", "a"]


@pytest.mark.parametrize(
    ("keys", "secret"),
    [([NO_PEER_KEY], SECRET), ([NEXT_KEY, KEY], SECRET), ([KEY], "another secret" * 3)],
    ids=["secret alone", "key that was taken out", "key alone"],
)
def test_a_member_needs_both_the_secret_and_a_peer_key_of_the_list(
    keys: list[str], secret: str
) -> None:
    """Each alone is refused, as a client and as a server."""
    member, other = _with_keys("a", [KEY]), _with_keys("b", keys, secret)
    other.client.check_hostname = False
    other.client.verify_mode = ssl.CERT_NONE  # so that it is the member that refuses

    with pytest.raises(ssl.SSLCertVerificationError):
        _shake_hands(other, member, "a")
    with pytest.raises(ssl.SSLCertVerificationError):
        _shake_hands(member, other, "b")


class _HttpOfMember(http.client.HTTPConnection):
    """Reaches a member by its address, and knows it by its name."""

    def __init__(self, address: tuple[str, int], member: str, identity: MemberIdentity) -> None:
        super().__init__(*address, timeout=10.0)
        self._member = member
        self._identity = identity

    def connect(self) -> None:
        super().connect()
        self.sock = self._identity.client.wrap_socket(
            self.sock, server_hostname=server_name(self._member)
        )


def test_members_speak_http_as_well() -> None:
    """Blocking on the one side, with a server on an event loop on the other."""
    here, there = _identity("here"), _identity("there")

    def ask(client: MemberIdentity, address: tuple[str, int]) -> tuple[bytes, str]:
        connection = _HttpOfMember(address, "there", client)
        try:
            for _ in range(2):  # over one connection
                connection.request("PUT", "/a", b"body" * 100_000)
                answer = connection.getresponse().read()
            return answer, peer_name(connection.sock)
        finally:
            connection.close()

    async def scenario(served: Served) -> None:
        answer, name = await asyncio.to_thread(ask, here, served.address)
        assert answer == b"PUT /a? " + b"body" * 100_000
        assert name == "there"
        with pytest.raises(ssl.SSLCertVerificationError):
            await asyncio.to_thread(ask, _identity("here", "another secret" * 3), served.address)

    serve(scenario, tls=there.server)


def test_keys_are_shared_by_members_and_not_by_purposes() -> None:
    """Each has 32 bytes."""
    sealing = derive_key(SECRET, "sealing")

    assert sealing == derive_key(SECRET, "sealing")
    assert len({sealing, derive_key(SECRET, "other"), derive_key(SECRET[:-1], "sealing")}) == 3
    assert len(sealing) == 32
