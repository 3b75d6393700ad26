"""A `MessageSink` that publishes to a NATS subject. Importing it needs the ``nats`` extra.

JetStream acknowledges each message. Without JetStream, the server handles a connection's commands
in order, so its response to a ping follows its errors and its reports of missing subscribers.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from nats.aio.client import Client
from nats.errors import Error, MaxPayloadError
from nats.js.errors import APIError, NoStreamResponseError

from rucket.model.errors import DeliveryFailedError, MessageRejectedError
from rucket.net.notifications.broker_addresses import resolve_broker

if TYPE_CHECKING:
    import ssl
    from collections.abc import Sequence

    from nats.aio.subscription import Subscription

    from rucket.ports.notifications import Message

_CLOSE_TIMEOUT_S: Final = 1.0
_POLL_S: Final = 0.001
_NO_SUBSCRIBERS: Final = "503"
_TOO_LARGE_FOR_STREAM: Final = 10054


@dataclass(frozen=True, slots=True, kw_only=True)
class NatsTarget:
    """A subject and its connection settings."""

    host: str
    port: int
    username: str
    password: str = field(repr=False)
    token: str = field(repr=False)
    tls: ssl.SSLContext | None
    subject: str
    uses_jetstream: bool
    is_mandatory: bool
    timeout_s: float


class NatsSink:
    """A NATS publisher that connects on first use and reconnects if an idle connection is lost."""

    def __init__(self, target: NatsTarget) -> None:
        self._target = target
        self._session: _Session | None = None

    def send(self, messages: Sequence[Message]) -> None:
        """See `MessageSink.send`."""
        target = self._target
        try:
            self.keep_alive()
            (self._session or self._connect()).publish(messages)
        except Exception as error:  # A library error must not stop other background jobs.
            self.close()
            is_rejected = isinstance(error, MaxPayloadError) or (
                isinstance(error, APIError) and error.err_code == _TOO_LARGE_FOR_STREAM
            )
            raise (MessageRejectedError if is_rejected else DeliveryFailedError)(
                f"cannot deliver to the NATS subject {target.subject} at "
                f"{target.host}:{target.port}: {self._reason(error)}"
            ) from error

    def keep_alive(self) -> None:
        """Responds to the server's pings, and discards the connection if it has been closed."""
        if self._session is not None and not self._session.poll():
            self.close()

    def close(self) -> None:
        """See `MessageSink.close`."""
        session, self._session = self._session, None
        if session is not None:
            session.close()

    def _connect(self) -> _Session:
        *others, last = resolve_broker(self._target.host, self._target.port)
        for address in others:
            try:
                return self._open(address)
            except OSError:
                self.close()
        return self._open(last)

    def _open(self, address: str) -> _Session:
        self._session = _Session(self._target)
        self._session.open(address)
        return self._session

    def _reason(self, error: Exception) -> str:
        if isinstance(error, TimeoutError):
            return f"the server did not respond within {self._target.timeout_s:g} s"
        if isinstance(error, NoStreamResponseError):
            return "no JetStream stream has this subject. Create the stream"
        return str(error) if isinstance(error, OSError | Error) else repr(error)


class _Session:
    """A connection with its own event loop, which runs only during a call."""

    def __init__(self, target: NatsTarget) -> None:
        self._target = target
        self._loop = asyncio.new_event_loop()
        self._client = Client()
        self._failure: Exception | None = None
        self._inbox: Subscription | None = None
        self._is_open = False

    def open(self, address: str) -> None:
        """Connects to this address only, even if the server advertises others."""
        self._loop.run_until_complete(self._open(address))

    def publish(self, messages: Sequence[Message]) -> None:
        """Publishes messages and waits until the server has handled them."""
        publish = self._to_stream if self._target.uses_jetstream else self._to_subscribers
        try:
            self._loop.run_until_complete(
                asyncio.wait_for(publish(messages), self._target.timeout_s)
            )
        except (Error, OSError) as error:
            raise self._failure or error from None

    def poll(self) -> bool:
        """Handles pending I/O. Returns whether the session is still usable."""
        self._loop.run_until_complete(asyncio.sleep(_POLL_S))
        return self._client.is_connected and self._failure is None

    def close(self) -> None:
        """Closes the connection, and waits briefly for the server to confirm."""
        with ThreadPoolExecutor(1) as pool:  # At shutdown, the caller runs another event loop.
            pool.submit(self._loop.run_until_complete, self._close()).result()
        self._loop.close()

    async def _open(self, address: str) -> None:
        target, client = self._target, self._client
        host = f"[{address}]" if ":" in address else address
        async with asyncio.timeout(target.timeout_s):
            await client.connect(
                f"nats://{host}:{target.port}",
                name="rucket",
                error_cb=self._on_error,
                allow_reconnect=False,
                connect_timeout=int(target.timeout_s) + 1,
                tls=target.tls,
                tls_hostname=target.host,
                user=target.username or None,
                password=target.password or None,
                token=target.token or None,
            )
            self._is_open = True
            if target.is_mandatory and not target.uses_jetstream:
                inbox = await client.subscribe(client.new_inbox())
                await self._ping()
                # A user who may only publish cannot learn whether there is a subscriber.
                self._inbox = inbox if self._failure is None else None
                self._failure = None

    async def _to_stream(self, messages: Sequence[Message]) -> None:
        stream = self._client.jetstream(timeout=self._target.timeout_s)
        sent = (stream.publish(self._target.subject, each.body) for each in messages)
        for result in await asyncio.gather(*sent, return_exceptions=True):
            if isinstance(result, BaseException):
                raise result

    async def _to_subscribers(self, messages: Sequence[Message]) -> None:
        inbox = self._inbox
        for each in messages:
            await self._client.publish(
                self._target.subject, each.body, inbox.subject if inbox else ""
            )
        await self._ping()
        if self._failure is not None:
            raise self._failure
        while inbox is not None and inbox.pending_msgs:
            if ((await inbox.next_msg()).headers or {}).get("Status") == _NO_SUBSCRIBERS:
                raise OSError(
                    "the subject has no subscriber. Start a subscriber, or set `mandatory = false` "
                    "to discard such messages"
                )

    async def _ping(self) -> None:
        """Waits until the server has handled all earlier commands."""
        # The library writes a ping at once, and thereby ahead of the commands in its buffer.
        while self._client.pending_data_size and self._client.is_connected:  # noqa: ASYNC110
            await asyncio.sleep(_POLL_S)
        await self._client.rtt(int(self._target.timeout_s) + 1)  # `flush` does not always wait.
        if not self._client.is_connected:
            raise OSError("the server closed the connection")

    async def _on_error(self, error: Exception) -> None:
        if not self._is_open:
            raise error  # The library would otherwise keep trying to connect.
        self._failure = self._failure or error

    async def _close(self) -> None:
        with suppress(Exception):
            await asyncio.wait_for(self._client.close(), _CLOSE_TIMEOUT_S)
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
