"""Keeps a connection's temporary credentials valid during a pass of any length."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.importer.objects.workers import Slots
from rucket.model.errors import ConfigurationError, OperatingError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Tasks
    from rucket.wire.sigv4.signer import SigningCredentials

POLL_INTERVAL_S: Final = 10.0


class Renewal:
    """Calls `fetch` in a thread, for one request at a time.

    Args:
        fetch: Returns the current credentials. Its argument is whether the server has rejected the
            previous credentials. It raises `ConfigurationError` if it fails.
    """

    def __init__(
        self,
        fetch: Callable[[bool], SigningCredentials],
        credentials: SigningCredentials,
        tasks: Tasks,
        clock: Clock,
    ) -> None:
        self._fetch = fetch
        self._credentials = credentials
        self._tasks = tasks
        self._clock = clock
        self._lock = Slots(tasks, 1)
        self._guess_s = clock.monotonic_s()
        self._due_s = clock.monotonic_s() + POLL_INTERVAL_S

    async def current(self) -> SigningCredentials:
        """Returns the credentials for the next request."""
        if (now_s := self._clock.monotonic_s()) >= self._due_s:
            self._due_s = now_s + POLL_INTERVAL_S
            async with self._lock:
                # The old credentials may still be valid. If they are not, `replace` reports why.
                with suppress(ConfigurationError):
                    self._credentials = await self._tasks.run_blocking(self._fetch, False)  # noqa: FBT003
        return self._credentials

    async def replace(self, rejected: SigningCredentials, *, is_certain: bool) -> bool:
        """Returns whether other credentials than the rejected ones are available.

        Args:
            is_certain: Whether the error concerns the credentials. Other errors can occur for
                every object, so they cause at most one renewal per interval.
        """
        async with self._lock:
            now_s = self._clock.monotonic_s()
            if _is_same_key(self._credentials, rejected) and (is_certain or now_s >= self._guess_s):
                self._guess_s = now_s + POLL_INTERVAL_S
                try:
                    self._credentials = await self._tasks.run_blocking(self._fetch, True)  # noqa: FBT003
                except ConfigurationError as error:
                    raise OperatingError(str(error)) from error
            return not _is_same_key(self._credentials, rejected)


def _is_same_key(a: SigningCredentials, b: SigningCredentials) -> bool:
    return (a.access_key_id, a.session_token) == (b.access_key_id, b.session_token)
