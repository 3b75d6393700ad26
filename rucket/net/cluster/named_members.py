"""A `MemberFinder` that asks the addresses of another finder for the names of their nodes.

A name that is derived from an address is only a guess, because nodes can take each other's
addresses. The certificate of a running node has the real name (`member_identity`).
"""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Final, override

from rucket.net.cluster.member_identity import peer_name
from rucket.ports.member_finder import FoundMembers, MemberFinder

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.net.cluster.member_identity import MemberIdentity
    from rucket.net.cluster.member_sockets import Address

_TIMEOUT_S: Final = 2.0
_THREAD_COUNT_MAX: Final = 32


def ask_name(identity: MemberIdentity, address: Address) -> str:
    """Returns the name of this cluster's node at an address, or an empty string. Blocks."""
    identity.client.check_hostname = False  # The cluster's CA must still have signed the name.
    try:
        with (
            socket.create_connection(address, _TIMEOUT_S) as plain,
            identity.client.wrap_socket(plain) as connection,
        ):
            return peer_name(connection)
    except OSError:
        return ""


class NamedMemberFinder(MemberFinder):
    """Corrects the names that `guesses` finds. An answer holds until a later one replaces it.

    Args:
        own: this node's name, whose entry in `guesses` is correct.
        ask: see `ask_name`.

    Attributes:
        answered: the names that the nodes themselves have given.
        twin: the address of another running node that has this node's name.
    """

    def __init__(self, guesses: MemberFinder, own: str, ask: Callable[[Address], str]) -> None:
        self.answered: set[str] = set()
        self.twin: Address | None = None
        self._guesses = guesses
        self._own = own
        self._ask = ask
        self._answers: dict[tuple[str, Address], str] = {}

    @override
    def find(self) -> FoundMembers:
        found = self._guesses.find()
        own_address = found.members.get(self._own)
        entries = [each for each in found.members.items() if each[1] != own_address]
        # Two nodes can swap their addresses while this node runs, so every entry is asked again.
        with ThreadPoolExecutor(_THREAD_COUNT_MAX) as pool:
            names = pool.map(self._ask, (address for _, address in entries))
            fresh = {each: name for each, name in zip(entries, names, strict=True) if name}
        earlier = {it: name for it, name in self._answers.items() if name not in fresh.values()}
        self._answers = {each: earlier[each] for each in entries if each in earlier} | fresh
        named = {name: address for (_, address), name in self._answers.items()}
        self.twin = named.pop(self._own, None)
        self.answered = set(named)
        guessed = {
            name: address
            for name, address in found.members.items()
            if address not in named.values()
        }
        return FoundMembers(guessed | named, found.problems)
