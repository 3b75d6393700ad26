"""A `MemberFinder` that asks the addresses of another finder for the names of their nodes.

A name that is derived from an address is only a guess, because nodes can take each other's
addresses. The certificate of a running node has the real name (`member_identity`).
"""

from __future__ import annotations

import socket
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Final

from typing_extensions import override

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
    """Corrects the names that `guesses` finds. Each entry is asked until its node has answered.

    Args:
        own: this node's name, whose entry in `guesses` is correct.
        ask: see `ask_name`.

    Attributes:
        twin: the address of another running node that has this node's name.
    """

    def __init__(self, guesses: MemberFinder, own: str, ask: Callable[[Address], str]) -> None:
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
        answers = {each: self._answers[each] for each in entries if each in self._answers}
        unasked = [each for each in entries if each not in answers]
        with ThreadPoolExecutor(_THREAD_COUNT_MAX) as pool:
            names = pool.map(self._ask, (address for _, address in unasked))
            answers |= {each: name for each, name in zip(unasked, names, strict=True) if name}
        self._answers = answers
        named = {name: address for (_, address), name in answers.items()}
        self.twin = named.pop(self._own, None)
        guessed = {
            name: address
            for name, address in found.members.items()
            if address not in named.values()
        }
        return FoundMembers(guessed | named, found.problems)
