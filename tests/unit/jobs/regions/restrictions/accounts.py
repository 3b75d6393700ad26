"""An account whose user works in two in-memory regions."""

from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.grants.pending_grants import pending_grants
from rucket.state.rows import find_access_key, find_user
from tests.unit.jobs.regions.restrictions.lanes import connected, deliver_all
from tests.unit.wire.iam_client import Iam, document

ADA = {"UserName": "ada"}
TEAM = {"GroupName": "team"}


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
