"""An account whose user works in two in-memory regions."""

import json

from rucket.model.buckets.configurations import POLICY
from rucket.service.identity.policy_principals import bind_bucket_policy
from rucket.service.identity.service_keys import (
    KeyProperties,
    create_service_key,
    update_service_key,
)
from rucket.service.identity.user_administration import NewAccessKey
from rucket.service.identity.users import find_credentials
from rucket.service.minio.users import put_access_key
from rucket.state import commands
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.credentials.service_keys import find_service_key
from rucket.state.grants.pending_grants import pending_grants
from rucket.state.rows import find_access_key, find_user
from tests.unit.jobs.regions.restrictions.lanes import connected, deliver_all
from tests.unit.wire.iam_client import Iam, document

ADA = {"UserName": "ada"}
TEAM = {"GroupName": "team"}
USUAL = {"Users", "Groups"}
OLD, NEW = NewAccessKey("OLDKEY", "the-old-secret"), NewAccessKey("NEWKEY", "the-new-secret")


def listing(*kinds, effect="Allow"):
    return document(effect, [f"iam:List{kind}" for kind in kinds])


class Account:
    """In two regions, ada lists users by her own policy and groups as a member of a group."""

    async def create(self, sites, version=NEWEST_CLUSTER_VERSION):
        self.eu, self.us = await connected(sites, "eu", "us", last_version=version)
        self.link, self.admin = self.eu.links["us"], Iam(self.eu.site.gateway)
        admin = self.admin
        self.ada = await admin.new_user("ada", listing("Users"))
        self.remote = self.ada.at(self.us.site.gateway)
        self.key = {**ADA, "AccessKeyId": self.ada.key_id}
        self.policy = await admin.new_policy("groups", listing("Groups"))
        await admin.CreateGroup(**TEAM)
        await admin.AttachGroupPolicy(**TEAM, PolicyArn=self.policy)
        await admin.AddUserToGroup(**TEAM, **ADA)
        await self.start_backlog()
        assert await self.remote.may_list() == {"Users", "Groups"}
        return self

    def user(self, region):
        index = region.site.index
        return find_user(index, find_access_key(index, self.ada.key_id).user_name)

    async def send(self, path):
        """Sends the permission changes. The other region does not learn that the backlog ends."""
        if path == "full sync":
            await self.eu.site.sync_fully(self.us.site)
            return
        if path == "rescan":
            self.link.truncate_log()
            self.link.restart()
        await self.link.run_lane()

    async def start_backlog(self):
        await deliver_all(self.eu, self.us)
        await self.eu.delete("secret")
        await self.eu.put("secret")

    async def assert_listings(self, early, late):
        await self.link.run_lane()
        assert await self.remote.may_list() == early
        await self.link.deliver()
        assert await self.remote.may_list() == late
        assert not pending_grants(self.us.site.index)
        assert self.us.site.problems() == []


class Reader:
    """ada may read the bucket ``own`` by her own policy."""

    async def create(self, sites):
        self.account = account = await Account().create(sites)
        owner_id = account.user(account.eu).iam.root_id
        await account.eu.site.commit(commands.CreateBucket, "own", owner_id, "", "eu")
        text = document("Allow", "s3:GetObject", "arn:aws:s3:::own/*")
        await account.admin.PutUserPolicy(**ADA, PolicyName="read", PolicyDocument=text)
        await deliver_all(account.eu, account.us)
        await account.eu.put("backlog", "own")
        return self

    async def add_bucket_policy(self):
        await self.put_bucket_policy()
        await self.account.link.run_lane()

    async def put_bucket_policy(self):
        principal = {"AWS": self._requester().arn}
        allow = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::own/*"}
        text = json.dumps({"Statement": [{**allow, "Principal": principal}]})
        site = self.account.eu.site
        stored = bind_bucket_policy(site.gateway.settings, site.index, text.encode())
        await self.account.eu.configure(POLICY, stored, "own")

    async def delete_user_policy(self):
        await self.account.admin.DeleteUserPolicy(**ADA, PolicyName="read")
        await self.account.link.run_lane()

    def may_read(self):
        return self.account.us.allows("key", self._requester(), "own")

    def _requester(self):
        return find_credentials(self.account.us.site.gateway, self.account.ada.key_id).requester


def client(region, key):
    return Iam(region.site.gateway, key.access_key_id, key.secret_access_key)


async def add_key(account, key, *, is_service_key=False, **properties):
    gateway, user = account.eu.site.gateway, account.user(account.eu)
    if is_service_key:
        await create_service_key(gateway, user.canonical_id, key, KeyProperties(**properties))
    else:
        await put_access_key(gateway, user, key)


async def change_service_key(account, key, secret=None, **properties):
    stored = find_service_key(account.eu.site.index, key.access_key_id)
    await update_service_key(account.eu.site.gateway, stored, KeyProperties(**properties), secret)
