"""Rotates an application's access key, and checks that the application always has a working key.

The operator creates a key, checks it in the same region, and deletes the old key there. A region
that has accepted one of the application's keys must accept that key or a newer key from then on.
"""

from __future__ import annotations

import json
from itertools import count

from rucket.wire.sigv4.signer import SigningCredentials
from tests.simulator.errors import SimulationError

_USERS = "/_admin/v1/users"
_NAME = "application"
_KEYS = f"{_USERS}/{_NAME}/access-keys"
_DELIVERY_S = 4.0
"""The changes of one rotation may arrive in several messages, and a node's index may be behind."""


class LockedOutError(SimulationError):
    """A region refuses every key of an application that has only rotated its key."""


class RotatingApplication:
    """See the module."""

    def __init__(self, deployment):
        self._deployment = deployment
        self._random = deployment.scheduler.random_stream("rotation")
        self._numbers = count()
        self._keys = []
        self._accepted = {}
        """For the contents of each region, the position of the newest key that has worked."""

        self._home = None

    def _new_key(self):
        number = next(self._numbers)
        key = SigningCredentials(f"KEYAPPLICATION{number}", f"secret-of-rotation-{number}")
        return key, {"access_key_id": key.access_key_id, "secret_access_key": key.secret_access_key}

    async def create(self, region):
        """Creates the application's user. The operator makes all rotations in this region."""
        key, document = self._new_key()
        response = await region.send("POST", _USERS, json.dumps({"name": _NAME, **document}))
        if response is not None and response.status < 300:
            self._keys, self._home = [key], region

    async def act(self, region):
        """Rotates the key, or uses the application in a region."""
        if self._random.random() < 0.3:
            await self.rotate()
        else:
            await self.probe(region)

    async def rotate(self):
        """Replaces the newest key. Returns whether the old key was deleted."""
        return await self.add_key() and await self.delete_previous_key()

    async def add_key(self):
        """Creates a key, and returns whether it works in the home region."""
        home = self._home
        if home is None or home.is_destroyed or not home.accepts_clients:
            return False
        key, document = self._new_key()
        await home.send("POST", _KEYS, json.dumps(document))
        if not await self._accepts(home, key):
            return False
        self._keys.append(key)
        return True

    async def delete_previous_key(self):
        """Deletes the second newest key, and returns whether the request has succeeded."""
        response = await self._home.send("DELETE", f"{_KEYS}/{self._keys[-2].access_key_id}")
        return response is not None and response.status < 300

    async def probe(self, region):
        """Returns the position of the oldest key that works in a region, if that is known.

        Raises:
            LockedOutError: the region has accepted a key before, and now refuses all keys.
        """
        deadline_s = self._deployment.now_s() + _DELIVERY_S
        while True:
            is_late = self._deployment.now_s() > deadline_s
            position = self._accepted.get(region.contents, 0)
            while position < len(self._keys):
                is_accepted = await self._accepts(region, self._keys[position])
                if is_accepted is None:
                    return None
                if is_accepted:
                    self._accepted[region.contents] = position
                    self._deployment.counts["working key"] += 1
                    return position
                position += 1
            if region.contents not in self._accepted or region.is_destroyed:
                return None
            if is_late:
                raise LockedOutError(f"{region.name} refuses all {position} keys of {_NAME}")
            await self._deployment.sleep(0.5)

    async def _accepts(self, region, key):
        response = await region.send("GET", "/", credentials=key)
        return None if response is None else response.status == 200
