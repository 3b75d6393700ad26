"""Combines several KMS backends, so that objects can migrate between them as they are rewritten."""

from __future__ import annotations

from typing import TYPE_CHECKING, override

from rucket.model.errors import KMSNotFoundException
from rucket.ports.key_service import KeyService

if TYPE_CHECKING:
    from collections.abc import Sequence


class KeyServices(KeyService):
    """Looks up each key in the backends in order.

    Args:
        services: One or more backends. The first backend provides the default key.
    """

    def __init__(self, services: Sequence[KeyService]) -> None:
        self._services = services

    @property
    @override
    def default_key_id(self) -> str:
        return self._services[0].default_key_id

    @property
    @override
    def key_ids(self) -> tuple[str, ...]:
        return tuple(dict.fromkeys(key for service in self._services for key in service.key_ids))

    @override
    def has_key(self, key_id: str) -> bool:
        return any(service.has_key(key_id) for service in self._services)

    @override
    def generate_key(self, key_id: str, context: bytes) -> tuple[bytes, bytes]:
        return self._service_for(key_id).generate_key(key_id, context)

    @override
    def decrypt_key(self, key_id: str, sealed: bytes, context: bytes) -> bytes:
        return self._service_for(key_id).decrypt_key(key_id, sealed, context)

    def _service_for(self, key_id: str) -> KeyService:
        for service in self._services:
            if service.has_key(key_id):
                return service
        raise KMSNotFoundException(f"Key '{key_id}' does not exist")
