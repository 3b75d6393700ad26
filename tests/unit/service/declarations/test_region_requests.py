"""A declaration has a request like any other change, but needs no confirmation."""

import tomllib
from dataclasses import replace

from rucket.config.declarations import read_declarations
from rucket.config.settings import Settings
from rucket.service.declarations.applying import apply_declarations, restrict_access
from rucket.service.declarations.region_requests import DeclaredChanges
from rucket.state.grants.pending_grants import pending_grants
from tests.unit.service.geo.requests.clients import cut, gateways, meet

BOTH = {"open", "secret"}


def declared(anonymous):
    text = f'[[declare.buckets]]\nname = "site"\nanonymous = "{anonymous}"'
    return read_declarations(Settings(**tomllib.loads(text)))


def declaring(gateway):
    commits = gateway.region.site.gateway.commits, gateway.context.commits.settings
    return replace(gateway.context, commits=DeclaredChanges(*commits))


async def test_a_declared_grant_follows_the_deletions_of_another_region(sites):
    eu, us = await gateways(sites)
    await us.do("DELETE /site/secret")

    await apply_declarations(declaring(eu), declared("read"))

    assert await eu.readable() == set()
    await meet(eu, us)
    assert [await each.readable() for each in (eu, us)] == [{"open"}, {"open"}]


async def test_a_declared_grant_does_not_wait_for_a_backlog_of_uploads(sites):
    eu, us = await gateways(sites)
    await eu.do("PUT /site/video", "video")

    await apply_declarations(declaring(eu), declared("read"))
    await eu.region.links["us"].run_lane()

    assert await us.readable() == BOTH


async def test_a_region_that_is_cut_off_does_not_refuse_a_declaration(sites):
    eu, us = await gateways(sites)
    await cut(eu, us)

    await apply_declarations(declaring(eu), declared("read"))

    assert await eu.readable() == BOTH
    await meet(eu, us)
    assert await us.readable() == BOTH


async def test_a_declared_restriction_contacts_no_region(sites):
    eu, us = await gateways(sites)
    await apply_declarations(declaring(eu), declared("read"))
    await meet(eu, us)
    await eu.do("DELETE /site/secret")
    call_count = eu.call_count()

    await restrict_access(declaring(eu), declared("none"), "")

    assert (await eu.readable(), eu.call_count()) == (set(), call_count)
    await eu.region.links["us"].run_lane()
    assert await us.readable() == set()
    awaited = [it for each in pending_grants(us.region.site.index).values() for it in each.awaited]
    assert {tuple(each.dependencies) for each in awaited} == {("eu",)}
