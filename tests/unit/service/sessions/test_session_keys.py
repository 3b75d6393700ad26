"""Session keys across regions, rotations and restores."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import InvalidToken, RegionUnreachableError, ServiceUnavailable
from rucket.ports.index import Table
from rucket.service.encryption.object_encryption import NO_ENCRYPTION
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.service.sessions.credentials import resolve_credentials
from rucket.service.sessions.issuing import issue
from rucket.service.sessions.key_rotation import RETENTION_MS, ROTATION_INTERVAL_MS, SessionKeys
from rucket.service.sessions.revocation import revoke_user
from rucket.service.sessions.session_requesters import key_origin
from rucket.service.sessions.tokens import Link, SessionClaims, key_id_of, new_access_key_id
from rucket.state.credentials.session_kinds import SESSION_KEY
from tests.unit.fakes import ROOT
from tests.unit.service.replicating_sites import Site, Sites, settle

if TYPE_CHECKING:
    from rucket.model.messages.region_messages import Batch, BatchResponse
    from rucket.service.sessions.issuing import IssuedSession
    from tests.unit.service.sessions.store import Store


class _Region:
    """A `PeerRegion` that only receives changes."""

    def __init__(self, site: Site) -> None:
        self._site, self._loop, self.is_down = site, asyncio.get_running_loop(), False

    def send_changes(self, batch: Batch) -> BatchResponse:
        if self.is_down:
            raise RegionUnreachableError("connection refused")
        hearing = IncomingChanges(self._site.gateway).apply(batch)
        return asyncio.run_coroutine_threadsafe(hearing, self._loop).result()


def _give_sealing_key(site: Site, key: bytes) -> None:
    site.gateway = replace(site.gateway, settings=replace(site.gateway.settings, sealing_key=key))
    site._outgoing = OutgoingChanges(site._name, site.index, site.node.blobs, NO_ENCRYPTION, key)


async def _two_regions(sites: Sites) -> tuple[Site, Site, _Region]:
    eu, us = await sites.add("eu"), await sites.add("us")
    _give_sealing_key(us, b"u" * 32)
    link = _Region(us)
    eu.gateway = replace(eu.gateway, peer_regions={"us": link})
    us.gateway = replace(us.gateway, peer_regions={"eu": _Region(eu)})
    return eu, us, link


async def _issue(site: Site) -> IssuedSession:
    gateway, now_ms = site.gateway, site.gateway.clock.wall_ms()
    root = resolve_credentials(gateway, ROOT.access_key_id, None, now_ms)
    links = (Link(new_access_key_id(gateway.random)),)
    origin = key_origin(ROOT.access_key_id, root)
    return await issue(gateway, SessionClaims(origin, links, now_ms, now_ms + 36 * 3_600_000))


def _works(site: Site, session: IssuedSession) -> bool:
    key_id, now_ms = session.claims.links[-1].access_key_id, site.gateway.clock.wall_ms()
    try:
        found = resolve_credentials(site.gateway, key_id, session.sealed.token, now_ms)
    except InvalidToken:
        return False
    return found.secret_access_key == session.sealed.secret_access_key


async def test_the_first_token_works_at_once_in_a_region_with_another_sealing_key(
    sites: Sites,
) -> None:
    eu, us, _ = await _two_regions(sites)

    sessions = await asyncio.gather(*(_issue(eu) for _ in range(5)))

    assert all(_works(us, session) for session in sessions)
    await settle(eu, us)
    assert _works(eu, await _issue(us))
    material = (await SessionKeys(us.gateway).current()).material
    for site in (eu, us):
        ((_, row),) = site.index.scan(Table.ENTITIES, b"", None, 100)
        assert material not in row


async def test_the_first_token_is_issued_during_an_outage_and_later_works_everywhere(
    sites: Sites,
) -> None:
    eu, us, link = await _two_regions(sites)
    link.is_down = True

    sessions = [await _issue(eu) for _ in range(3)]

    assert all(_works(eu, session) for session in sessions)
    assert len(eu.index.scan(Table.ENTITIES, b"", None, 100)) == 1
    await settle(eu, us)
    assert all(_works(us, session) for session in sessions)


async def test_an_old_key_is_used_during_an_outage_and_outlives_its_tokens(sites: Sites) -> None:
    eu, us, link = await _two_regions(sites)
    old_id, keys = key_id_of((await _issue(eu)).sealed.token), SessionKeys(eu.gateway)
    await settle(eu, us)
    link.is_down = True
    sites.clock.now_ms += ROTATION_INTERVAL_MS
    for _ in range(2):
        with pytest.raises(ServiceUnavailable):
            await keys.maintain()
        sites.clock.now_ms += RETENTION_MS
    last = await _issue(eu)
    await eu.gateway.singleton(SessionKeys)._maintenance.wait(60)
    assert key_id_of(last.sealed.token) == old_id

    link.is_down = False
    await keys.maintain()
    assert old_id not in [key_id_of((await _issue(site)).sealed.token) for site in (eu, us)]
    await us.gateway.singleton(SessionKeys)._maintenance.wait(60)
    sites.clock.now_ms = last.claims.expires_ms - 60_000
    await keys.maintain()
    await settle(eu, us)
    assert [_works(eu, last), _works(us, last)] == [True, True]

    sites.clock.now_ms += RETENTION_MS
    await keys.maintain()
    await settle(eu, us)
    assert [SESSION_KEY.get(site.index, old_id) for site in (eu, us)] == [None, None]


def test_issuing_rotates_a_key_that_is_due(store: Store) -> None:
    first = store.root.session()
    store.advance(ROTATION_INTERVAL_MS)

    sessions = [store.root.session() for _ in range(20)]

    assert key_id_of(sessions[0].token) == key_id_of(first.token) != key_id_of(sessions[-1].token)
    assert {session.get() for session in sessions} == {"ok"}


async def test_a_revocation_also_ends_what_another_region_issued_before_it_arrived(
    sites: Sites,
) -> None:
    eu, us, _ = await _two_regions(sites)
    early = await _issue(eu)
    await revoke_user(eu.gateway, ROOT.name)
    unaware = await _issue(us)

    await settle(eu, us)

    assert not any(_works(site, each) for site in (eu, us) for each in (early, unaware))
    assert _works(eu, await _issue(us))


async def test_sessions_and_revocations_survive_a_restore_under_another_sealing_key(
    sites: Sites,
) -> None:
    source, target = await sites.add("eu"), await sites.add()
    _give_sealing_key(target, b"t" * 32)
    revoked = await _issue(source)
    await revoke_user(source.gateway, ROOT.name)
    valid = await _issue(source)

    await target.restore(source)

    assert [_works(target, revoked), _works(target, valid)] == [False, True]
