"""``geo status`` shows when this region's permission changes work in another region."""

from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.status import view_permissions
from rucket.service.geo.progress.stream_notes import FULL_SYNC
from rucket.state.rows import applied_position
from tests.unit.state.grants.accounts import ADA, Account, listing


def status(account):
    view = view_permissions(account.eu.site.index, "us")
    return view.state, view.pending_grants


async def test_the_status_shows_when_a_grant_works_in_the_other_region(sites):
    account = await Account().create(sites)
    await account.link.run_lane()
    assert status(account) == ("current", 0)
    account.link.is_cut = True
    await account.admin.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=listing("Roles"))
    changed_ms = account.eu.site.gateway.clock.wall_ms()
    assert status(account) == ("sending", 0)
    account.link.restart()
    await account.link.run_lane()
    assert status(account) == ("sending", 0)
    account.link.is_cut = False
    await account.link.run_lane()
    assert status(account) == ("pending", 1)
    assert view_permissions(account.eu.site.index, "us").effective_before_ms <= changed_ms
    await account.link.deliver()
    await account.link.run_lane()
    assert status(account) == ("current", 0)
    assert "Roles" in await account.remote.may_list()


async def test_the_status_does_not_vouch_for_a_region_during_a_full_sync(sites):
    account = await Account().create(sites)
    _, hlc = applied_position(account.eu.site.index)
    sync = FullSync(since_hlc=hlc, told_from_hlc=hlc)
    await account.link.note(FULL_SYNC.update(sync))
    await account.link.run_lane()
    assert status(account) == ("sending", 0)
