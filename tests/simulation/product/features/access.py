"""Grants and revokes access, and checks the result by sending requests with each user's key.

A revocation is binding in a region that has acknowledged it or has been seen to enforce it, unless
a grant may have followed it. At the end of a run, it is binding in all regions.
"""

from __future__ import annotations

import enum
import json
import math
from dataclasses import dataclass, field

from rucket.state.grants.pending_grants import pending_grants
from rucket.wire.sigv4.signer import SigningCredentials
from tests.simulation.product.features.plan import SHARED, Feature
from tests.simulator.errors import SimulationError

_USERS = "/_admin/v1/users"
_CLUSTER_DELAY_S = 3.0
"""A node of a cluster may authorize requests with an index of this age."""


class RevocationUndoneError(SimulationError):
    """A region accepts a request, although the access has been revoked."""


class GrantLostError(SimulationError):
    """A region denies a request, although the access has never been revoked."""


class Revocation(enum.StrEnum):
    """How a user's access is revoked. The first two ways are permanent."""

    DELETE_KEY = "delete-key"
    DELETE_USER = "delete-user"
    DISABLE_USER = "disable-user"
    BUCKET_POLICY = "bucket-policy"


@dataclass(eq=False)
class _Change:
    """A grant or a revocation. `known_s` has the time since which each region has enforced it."""

    allows: bool
    sent_s: float
    acknowledged_s: float = math.inf
    known_s: dict = field(default_factory=dict)


@dataclass(eq=False)
class User:
    """A user with one access key. `allowed_in` has the regions that have accepted that key."""

    name: str
    revocation: Revocation
    changes: list = field(default_factory=list)
    allowed_in: set = field(default_factory=set)

    @property
    def is_revocable_once(self):
        """Whether a revocation is permanent."""
        return self.revocation in {Revocation.DELETE_KEY, Revocation.DELETE_USER}

    @property
    def credentials(self):
        """The user's access key."""
        return SigningCredentials(f"KEY{self.name.upper()}", f"secret-of-{self.name}")

    @property
    def canonical_id(self):
        """The ID that the bucket policy names."""
        return self.name.encode().hex().ljust(64, "0")


class AccessClient:
    """See the module."""

    def __init__(self, deployment):
        self.users = []
        self._deployment = deployment
        self._random = deployment.scheduler.random_stream("access")

    async def create_users(self, region):
        """Creates a user for each kind of revocation, and grants access to it."""
        for revocation in Revocation:
            await self._create_user(region, revocation)
        await self.change(region, self.users[-1], allows=True)

    async def _create_user(self, region, revocation):
        user = User(f"user{len(self.users)}", revocation)
        self.users.append(user)
        document = {
            "name": user.name,
            "canonical_id": user.canonical_id,
            "access_key_id": user.credentials.access_key_id,
            "secret_access_key": user.credentials.secret_access_key,
        }
        await self._send(region, user, ("POST", _USERS, json.dumps(document)), allows=True)

    async def change(self, region, user, *, allows):
        """Grants or revokes access. Returns whether the request was acknowledged."""
        path = f"{_USERS}/{user.name}"
        statement = {
            "Effect": "Allow" if allows else "Deny",
            "Principal": {"CanonicalUser": user.canonical_id},
            "Action": "s3:ListBucket",
            "Resource": f"arn:aws:s3:::{SHARED}",
        }
        policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        key_id = user.credentials.access_key_id
        request = {
            Revocation.DELETE_KEY: ("DELETE", f"{path}/access-keys/{key_id}"),
            Revocation.DELETE_USER: ("DELETE", path),
            Revocation.DISABLE_USER: ("PATCH", path, json.dumps({"disabled": not allows})),
            Revocation.BUCKET_POLICY: ("PUT", f"/{SHARED}?policy=", policy),
        }[user.revocation]
        return await self._send(region, user, request, allows=allows)

    async def _send(self, region, user, request, *, allows):
        change = _Change(allows, self._deployment.now_s())
        user.changes.append(change)
        response = await region.send(*request)
        if response is None:
            return False
        if response.status >= 400:
            user.changes.remove(change)
            return False
        change.acknowledged_s = change.known_s[region.contents] = self._deployment.now_s()
        self._deployment.activity.note(Feature.IAM)
        return True

    async def act(self, region):
        """Sends a random request."""
        user, chance = self._random.choice(self.users), self._random.random()
        if chance < 0.05:
            await self._create_user(region, Revocation.DELETE_KEY)
        elif chance < 0.25:
            await self.change(region, user, allows=False)
        elif chance < 0.4 and not user.is_revocable_once:
            await self.change(region, user, allows=True)
        else:
            await self.probe(region, user)

    async def probe(self, region, user):
        """Sends a request as a user. Returns whether it was allowed, or None if that is unknown."""
        contents = region.contents
        sent_s = self._deployment.now_s() - (_CLUSTER_DELAY_S if region.cluster else 0.0)
        target = f"/{SHARED}?max-keys=0" if user.revocation is Revocation.BUCKET_POLICY else "/"
        response = await region.send("GET", target, credentials=user.credentials)
        if response is None:
            return None
        revocations = self._binding_revocations(user)
        if response.status == 200:
            user.allowed_in.add(contents)
            if any(each.known_s.get(contents, math.inf) < sent_s for each in revocations):
                raise RevocationUndoneError(f"{region.name} forgot {user.revocation} {user.name}")
        elif user.is_revocable_once and contents in user.allowed_in:
            for each in revocations:
                each.known_s.setdefault(contents, self._deployment.now_s())
        return response.status == 200

    def _binding_revocations(self, user):
        grants = [each for each in user.changes if each.allows and not user.is_revocable_once]
        skew_s = self._deployment.model.skew_s
        return [
            change
            for change in user.changes
            if not change.allows
            and all(it.acknowledged_s < change.sent_s - skew_s for it in grants)
        ]

    async def check(self, region):
        """Checks the access of all users, when the regions have converged."""
        await self._deployment.gather(self._check_user(region, each) for each in self.users)

    def _awaits_operator(self, region, user):
        """Whether a user or its key is pending, because earlier changes may have been lost."""
        row_keys = user.name.encode(), user.credentials.access_key_id.encode()
        return any(
            any(each.is_lost and self._may_follow_lost_changes(each) for each in grant.awaited)
            and any(row.key in row_keys for row in grant.rows)
            for grant in pending_grants(region.contents.snapshot).values()
        )

    def _may_follow_lost_changes(self, change):
        """Whether old state has returned, or a lost region never confirmed an awaited removal."""
        confirmed = self._deployment.confirmed_removals
        return self._deployment.has_old_state or any(
            name in confirmed and confirmed[name] < dependency.removal_hlc
            for name, dependency in (change.dependencies or {}).items()
        )

    async def _check_user(self, region, user):
        def survives(change):
            return not all(each.is_lost for each in change.known_s)

        is_revoked = any(map(survives, self._binding_revocations(user)))
        is_granted = user.changes and all(it.allows and survives(it) for it in user.changes)
        if not (is_revoked or is_granted):
            return
        if not is_revoked and self._awaits_operator(region, user):
            return
        self._deployment.counts["revoked" if is_revoked else "granted"] += 1

        async def is_right():
            return await self.probe(region, user) is (not is_revoked)

        error = RevocationUndoneError if is_revoked else GrantLostError
        message = f"{region.name} has the wrong access for {user.name} ({user.revocation})"
        if not await self._deployment.holds_within(is_right, 2 * _CLUSTER_DELAY_S):
            raise error(message)
