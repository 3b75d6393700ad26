"""In-memory regions in which the guarantees are in force, with clients of the real APIs."""

import hashlib
import json
from dataclasses import replace

from rucket.jobs.regions.confirmations import Confirmations
from rucket.jobs.regions.ports import StreamPorts
from rucket.service.context import ApiBehavior
from rucket.service.geo.conflicts import list_conflicts
from rucket.service.geo.progress.stream_notes import (
    AWAY,
    STATE,
    STATE_SINCE,
    UNREACHABLE,
    StreamState,
)
from rucket.service.geo.requests.coordination import RegionCoordinator
from rucket.service.geo.sending.confirmation import WAIT_S
from rucket.service.geo.sending.peers import Peer
from rucket.service.region_support import PEER_VERSION
from rucket.state.cluster_version import cluster_version
from rucket.wire.app import make_app
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from tests.unit.fakes import ROOT
from tests.unit.in_process_client import HOST, Client
from tests.unit.jobs.regions.restrictions.lanes import connected, deliver_all
from tests.unit.wire.app_setting import Records
from tests.unit.wire.iam_client import Iam

ROOT_KEY = ROOT.access_key_id, ROOT.secret_access_key


def reading(prefix="", effect="Allow", **more):
    resource = f"arn:aws:s3:::site/{prefix}*"
    return {"Effect": effect, "Action": "s3:GetObject", "Resource": resource, **more}


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": list(statements)})


def public(*prefixes):
    return policy(*(reading(prefix, Principal="*") for prefix in prefixes))


class Gateway:
    """One region. Only the calls that a request makes reach the others until `meet` is called."""

    def __init__(self, region):
        self.region, self.name, site = region, region.name, region.site
        peers = [Peer(link, link, link, link) for link in region.links.values()]
        settings = replace(
            site.gateway.settings, api=ApiBehavior(any_region=True), signing_regions=""
        )
        context = replace(site.gateway, settings=settings)
        self.context = replace(context, commits=RegionCoordinator(context, site._outgoing, peers))
        self.iam = Iam(self.context, *ROOT_KEY)
        self._client = Client(make_app(self.context, Records()), None)

    async def send(self, request, body="", key=ROOT_KEY, **more):
        method, target = request.split()
        data = body if isinstance(body, bytes) else body.encode()
        headers = {"host": HOST, **{name.replace("_", "-"): each for name, each in more.items()}}
        if key is not None:
            path, _, query = target.encode().partition(b"?")
            headers |= sign_headers(
                SignedRequest(method, path, query, headers),
                SigningCredentials(*key),
                self.context.clock.wall_ms(),
                hashlib.sha256(data).hexdigest(),
            )
        return await self._client.request(method, target, data, headers)

    async def do(self, request, body="", **headers):
        response = await self.send(request, body, **headers)
        assert response.status < 300, response.body
        return response

    async def minio(self, request, body=""):
        method, target = request.split()
        return await self.do(f"{method} /minio/admin/v3/{target}", body)

    async def new_user(self, name, *documents):
        user = await self.iam.new_user(name, *documents)
        return user.key_id, user._secret

    async def readable(self, key=None):
        """Returns the objects that a key, or an anonymous client, can read."""
        names = "open", "secret"
        return {
            each for each in names if (await self.send(f"GET /site/{each}", key=key)).status == 200
        }

    def conflicts(self):
        found = list_conflicts(self.context, "", "").settings
        return [(each.name, each.setting, each.reason, each.region) for each in found]

    def stream_ports(self, name):
        site, link = self.region.site, self.region.links[name]
        return StreamPorts(site.gateway, link, site.index, link, site._outgoing, link, None)

    def call_count(self):
        return sum(len(link.batches) for link in self.region.links.values())


async def gateways(sites, *names, **options):
    """Returns regions that all have the private objects ``site/open`` and ``site/secret``."""
    regions = await connected(sites, *(names or ("eu", "us")), **options)
    for region in regions:
        for link in region.links.values():
            await link.note(PEER_VERSION.update(cluster_version(link.receiver.site.index)))
    found = [Gateway(region) for region in regions]
    await found[0].do("PUT /site")
    await found[0].do("DELETE /site?publicAccessBlock")
    for key in ("open", "secret"):
        await found[0].do(f"PUT /site/{key}", key)
    await meet(*found)
    return found


async def cut(gateway, *others):
    """Cuts links, and lets the streams notice the outage long before the next request."""
    clock = gateway.context.clock
    clock.now_ms += 1
    for link in _links_between(gateway, others):
        link.is_cut = True
        failing = STATE_SINCE.update(clock.wall_ms())
        await link.note(STATE.update(StreamState(UNREACHABLE)), failing)
    clock.now_ms += int(WAIT_S * 1000)


async def isolate(gateway, *others):
    """Cuts links, and declares the regions on both sides away, so that settings can diverge."""
    for link in _links_between(gateway, others):
        link.is_cut = True
        await link.note(AWAY.update(1))


def _links_between(gateway, others):
    pairs = [*((gateway, each) for each in others), *((each, gateway) for each in others)]
    return [sender.region.links[receiver.name] for sender, receiver in pairs]


async def reconnect(*regions):
    """Repairs the links, without delivering anything."""
    for each in regions:
        for link in each.region.links.values():
            link.is_cut = False
            await link.note(AWAY.deletion(), STATE.deletion())


async def meet(*regions):
    """Repairs the links, and delivers everything."""
    await reconnect(*regions)
    for each in regions:
        for name in each.region.links:
            await Confirmations(each.stream_ports(name)).step()
    await deliver_all(*(each.region for each in regions))
    assert [each.region.site.problems() for each in regions] == [[] for _ in regions]
