"""`rucket:platform:KeyBackup`: a copy of the declared users' access keys, stored with the nodes.

The server never reveals a secret again, and `down` empties the stack's state. The copy lets the
next `up` report the same keys. It is stored next to the root credentials and erased with the data.
A saved key is never sent to a server, so the copy cannot restore a revoked key.
"""

from __future__ import annotations

import logging
import threading
import time
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import SubstrateError
from rucket_platform.provider.guards.change_check import layouts_of
from rucket_platform.provider.guards.sites import Site, all_sites
from rucket_platform.provider.properties import unpacked
from rucket_platform.provider.resource_kind import Effect, ReadResult, ResourceKind, changed

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.properties import Properties

_logger = logging.getLogger(__name__)


class KeyBackupKind(ResourceKind):
    """Saves `users`, a packed map from each user's name to its keys, at the sites of `layouts`."""

    token = "rucket:platform:KeyBackup"
    secrets = frozenset({"users"})
    inputs: Mapping[str, bool] = {"layouts": True, "users": True}
    desired: Mapping[str, Any] = {"stored": True}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Save the keys again if they or the nodes have changed, or if a copy is missing."""
        keys = changed(("users", "stored"), state, inputs)
        if set(_sites(state)) != set(_sites(inputs)):
            keys.append("layouts")
        return dict.fromkeys(keys, Effect.UPDATE)

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Save the keys."""
        return "keys", self.update("keys", {}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Check that every site has the current keys."""
        del resource_id
        if not state:
            return None
        users = unpacked(state["users"])
        try:
            is_stored = all(site.read_keys().get("users") == users for site in _sites(state))
        except SubstrateError:
            return ReadResult(state, inputs)
        return ReadResult({**state, "stored": is_stored}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Save the keys. A site that cannot be reached gets them from a later `up`."""
        del resource_id, state
        document = {"format_version": 1, "saved_s": time.time(), "users": unpacked(inputs["users"])}
        is_stored = True
        for site in _sites(inputs):
            try:
                site.write_keys(document)
            except SubstrateError as error:
                _logger.warning("A copy of the users' access keys was not saved: %s", error)
                is_stored = False
        return {**inputs, "stored": is_stored}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because the nodes keep or delete the copy along with their data."""


class SavedKeys:
    """Reads the saved keys, once for each site."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._documents: dict[Site, dict[str, Any]] = {}

    def of(self, inputs: Properties) -> list[dict[str, str]]:
        """Return the most recently saved keys of the input `user`, from the sites of `layouts`.

        Raises:
            SubstrateError: A site cannot be reached, and no other site has keys of the user.
        """
        user, failure, documents = inputs["user"], None, []
        with self._lock:
            for site in _sites(inputs):
                try:
                    if site not in self._documents:
                        self._documents[site] = site.read_keys()
                except SubstrateError as error:
                    failure = error
                else:
                    documents.append(self._documents[site])
        documents = [one for one in documents if user in one.get("users", {})]
        if documents:
            return list(max(documents, key=lambda one: one["saved_s"])["users"][user])
        if failure is not None:
            raise failure
        return []


def _sites(values: Properties) -> list[Site]:
    return all_sites(layouts_of(values))
