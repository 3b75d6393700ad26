"""Finds the credentials with which the proxy re-signs a request, also after they have changed."""

from __future__ import annotations

import asyncio
import time
from collections import OrderedDict
from typing import TYPE_CHECKING

from rucket_platform.errors import ServerUnreachable, TargetError
from rucket_platform.proxy.signatures import SigningKeys

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket_platform.targets.aws_configuration import AwsConfiguration
    from rucket_platform.targets.target import Account


_KEY_COUNT_MAX = 100
_SEARCH_INTERVAL_S = 10.0


class RefreshingCredentials:
    """The secrets of the clients, by access key. Clients may keep using an earlier key.

    Args:
        load_clients: Reads the configuration that provides the clients' credentials.
        store: Provides the credentials for the store. By default, each client keeps its own.
        warn: Reports why a request cannot be re-signed.

    Raises:
        TargetError: A configuration has no credentials.
    """

    def __init__(
        self,
        load_clients: Callable[[], AwsConfiguration],
        store: AwsConfiguration | None,
        warn: Callable[[str], None],
    ) -> None:
        self._load_clients = load_clients
        self._clients = load_clients()
        self._store = store
        self._warn = warn
        self._secrets: OrderedDict[str, str] = OrderedDict()
        self._searched_s: OrderedDict[str, float] = OrderedDict()
        self._lock = asyncio.Lock()
        self._add(self._clients.account())
        if store is not None:
            store.account()

    async def find(self, access_key_id: str) -> SigningKeys | None:
        """Return the keys for a client's request, or None if the client's secret is unknown.

        Raises:
            ServerUnreachable: The credentials for the store cannot be renewed.
        """
        if access_key_id not in self._secrets:
            async with self._lock:
                await self._search(access_key_id)
        if (secret_key := self._secrets.get(access_key_id)) is None:
            return None
        if self._store is None:
            return SigningKeys(secret_key)
        try:
            return SigningKeys(secret_key, await asyncio.to_thread(self._store.account))
        except TargetError as error:
            self._warn(f"cannot renew the AWS credentials: {error.__cause__ or error}")
            raise ServerUnreachable("The proxy cannot renew its credentials.") from None

    async def _search(self, access_key_id: str) -> None:
        searched_s = self._searched_s.get(access_key_id)
        is_recent = searched_s is not None and time.monotonic() - searched_s < _SEARCH_INTERVAL_S
        if is_recent or access_key_id in self._secrets:
            return
        try:
            self._add(await asyncio.to_thread(self._clients.account))
            if access_key_id not in self._secrets:
                # botocore reads a credentials file only once, and renews only expiring keys.
                self._clients = await asyncio.to_thread(self._load_clients)
                self._add(await asyncio.to_thread(self._clients.account))
        except TargetError as error:
            self._warn(f"cannot renew the AWS credentials: {error.__cause__ or error}")
        if access_key_id not in self._secrets:
            _remember(self._searched_s, access_key_id, time.monotonic())
            if searched_s is None:
                self._warn(
                    "a client uses an access key that the proxy does not have, so its requests are "
                    "not re-signed. If the client has its own role or single sign-on session, "
                    "use --client-profile"
                )

    def _add(self, account: Account) -> None:
        _remember(self._secrets, account.access_key_id, account.secret_access_key)


def _remember[Value](entries: OrderedDict[str, Value], key: str, value: Value) -> None:
    entries[key] = value
    entries.move_to_end(key)
    if len(entries) > _KEY_COUNT_MAX:
        entries.popitem(last=False)
