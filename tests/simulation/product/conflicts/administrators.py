"""Administrators who change the same users and access keys in all regions.

They call the services behind the IAM and admin APIs. `revocations` checks the result.
"""

from __future__ import annotations

import json
from collections import Counter
from typing import TYPE_CHECKING

from rucket.model.errors import CommitUnknownError, OperatingError, OverloadedError, S3Error
from rucket.ports.transport import ConnectionLostError
from rucket.service.authorization.managed_policies import MANAGED_POLICIES
from rucket.service.identity import iam, user_administration
from rucket.service.identity.user_administration import UserRequest
from rucket.service.identity.users import find_requester
from rucket.state.rows import find_user

if TYPE_CHECKING:
    import random
    from collections.abc import Sequence

    from rucket.model.records import User
    from rucket.service.context import ServiceContext

_ACCOUNT = "team"
"""A root user of the admin API. It has the same canonical id each time it is created."""

_OWNERS = ("root", "root", _ACCOUNT)
_NAMES = ("app", "app", "job")
_POLICY_NAMES = ("read", "write")
_ARNS = sorted(MANAGED_POLICIES)[:2]
_PAUSE_S_MAX = 0.6


def policy(resource: str) -> bytes:
    """An identity policy that allows everything in one bucket."""
    statement = {"Effect": "Allow", "Action": "s3:*", "Resource": f"arn:aws:s3:::{resource}/*"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()


class Administrator:
    """Makes random changes, each in a random region.

    Args:
        gateways: one for each region.

    Attributes:
        counts: how often each change succeeded.
    """

    def __init__(self, source: random.Random, gateways: Sequence[ServiceContext]) -> None:
        self.counts: Counter[str] = Counter()
        self._random = source
        self._gateways = gateways

    async def run(self, change_count: int) -> None:
        """Attempts this many changes."""
        for _ in range(change_count):
            gateway = self._random.choice(self._gateways)
            await gateway.tasks.sleep(self._random.random() * _PAUSE_S_MAX)
            try:
                self.counts[await self._change(gateway)] += 1
            except S3Error:
                self.counts["user change refused"] += 1
            except CommitUnknownError, ConnectionLostError, OperatingError, OverloadedError:
                self.counts["user change failed"] += 1

    async def _change(self, gateway: ServiceContext) -> str:
        owner, name = self._random.choice(_OWNERS), self._random.choice(_NAMES)
        requester = find_requester(gateway, owner)
        if requester is None:
            access_key = user_administration.new_access_key(gateway)
            await user_administration.create_user(gateway, UserRequest(owner), access_key)
            return "account created"
        if owner == _ACCOUNT and self._random.random() < 0.5:
            return await self._change_account(gateway)
        user = iam.find_iam_user(gateway, requester.account_id, name)
        if user is None:
            user = await iam.create_iam_user(gateway, requester, name, "/")
            await iam.add_access_key(gateway, user)
            return "user created"
        if self._random.random() < 0.05:
            await user_administration.delete_user(gateway, user.name)
            return "user deleted"
        change = self._random.choice((self._change_key, self._change_policy))
        return await change(gateway, user)

    async def _change_account(self, gateway: ServiceContext) -> str:
        chance = self._random.random()
        if chance < 0.2:
            await user_administration.delete_user(gateway, _ACCOUNT)
            return "account deleted"
        if chance < 0.4:
            access_key = user_administration.new_access_key(gateway)
            await user_administration.create_access_key(gateway, _ACCOUNT, access_key)
            return "key created"
        if chance < 0.7:
            await user_administration.update_user(gateway, _ACCOUNT, f"Team {chance}", None)
            return "account renamed"
        user = gateway.index.read(lambda rows: find_user(rows, _ACCOUNT))
        is_disabled = user is not None and not user.is_disabled
        await user_administration.update_user(
            gateway, _ACCOUNT, None, None, is_disabled=is_disabled
        )
        return "account disabled" if is_disabled else "account enabled"

    async def _change_key(self, gateway: ServiceContext, user: User) -> str:
        access_keys, chance = iam.access_keys_of(gateway, user), self._random.random()
        if not access_keys or chance < 0.15:
            await iam.add_access_key(gateway, user)
            return "key created"
        key_id = self._random.choice(access_keys).access_key_id
        if chance < 0.3:
            await iam.remove_access_key(gateway, user, key_id)
            return "key deleted"
        is_active = chance < 0.55
        await iam.set_access_key_active(gateway, user, key_id, is_active=is_active)
        return "key activated" if is_active else "key deactivated"

    async def _change_policy(self, gateway: ServiceContext, user: User) -> str:
        assert user.iam is not None
        name, arn = self._random.choice(_POLICY_NAMES), self._random.choice(_ARNS)
        chance = self._random.random()
        if chance < 0.4 and arn in user.iam.managed_policies:
            await iam.detach_policy(gateway, user, arn)
            return "policy detached"
        if chance < 0.4:
            await iam.attach_policy(gateway, user, arn)
            return "policy attached"
        if chance < 0.6 and name in user.iam.policies:
            await iam.delete_policy(gateway, user, name)
            return "policy deleted"
        if chance < 0.9:
            await iam.put_policy(gateway, user, name, policy(f"bucket-{chance}"))
            return "policy written"
        await iam.move_iam_user(gateway, user, f"/{chance}/")
        return "user moved"
