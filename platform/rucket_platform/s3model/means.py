"""The user's options for checking protections."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rucket_platform.targets.target import Account


@dataclass(frozen=True, slots=True)
class Means:
    """What the user has provided for checking protections.

    Attributes:
        second: The key of another account.
        domain: The domain for virtual-hosted addresses, if it is not the endpoint's host.
        may_wait: Whether checks may wait for a retention to end.
        may_trust_client: Whether the store may be configured to treat the client as its proxy.
        propagation_s: How long a change of a bucket's settings may take, or 0 for the default.
    """

    second: Account | None = None
    domain: str = ""
    may_wait: bool = False
    may_trust_client: bool = False
    propagation_s: float = 0
