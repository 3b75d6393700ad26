"""Serves the requests of `rucket.model.key_messages` in addition to replication."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from typing_extensions import override

from rucket.model.key_messages import FORWARDED_TLS_HEADER, ConditionalWrite, KeyRequest
from rucket.model.region_messages import PATH, decode_message, encode_message
from rucket.ports.asgi import IS_ONE_TOO_MANY, TLS_VERSION
from rucket.service.geo.coordination import coordinator_of
from rucket.wire.regions import RegionsApp

if TYPE_CHECKING:
    from rucket.ports.asgi import Receive, Scope, Send

_FORWARDED_TLS: Final = FORWARDED_TLS_HEADER.encode()
_KEYS: Final = f"{PATH}/keys".encode()
_WRITES: Final = f"{PATH}/writes".encode()


class CoordinatingRegionsApp(RegionsApp):
    """The ASGI application on the port for other regions."""

    @override
    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        tls_version = dict(scope["headers"]).get(_FORWARDED_TLS)
        if tls_version is not None:
            scope = {**scope, TLS_VERSION: tls_version.decode("latin-1")}
        await super().__call__(scope, receive, send)

    @override
    async def _answer(self, scope: Scope, receive: Receive) -> bytes:
        coordinator = coordinator_of(self._gateway)
        is_known = scope["method"] == "POST" and scope["raw_path"] in (_KEYS, _WRITES)
        if coordinator is None or not is_known or scope[IS_ONE_TOO_MANY]:
            return await super()._answer(scope, receive)
        body = await self._read(scope, receive)
        self._check_joined()
        if scope["raw_path"] == _KEYS:
            return encode_message(await coordinator.keys.respond(decode_message(body, KeyRequest)))
        write = decode_message(body, ConditionalWrite)
        return encode_message(await coordinator.decisions.respond(write))
