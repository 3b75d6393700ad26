"""Callers that sign in-process requests with an access key or a service key."""

from __future__ import annotations

import hashlib
import json
from dataclasses import replace
from typing import TYPE_CHECKING
from urllib.parse import urlencode

from rucket.wire.app import make_app
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers
from tests.unit.fakes import ROOT
from tests.unit.in_process_client import HOST, Client

if TYPE_CHECKING:
    from tests.unit.service.replicating_sites import Site

KEYS = "/_admin/v1/service-keys"


def allow(action, resource="*", effect="Allow"):
    statement = {"Effect": effect, "Action": action, "Resource": resource}
    return {"Version": "2012-10-17", "Statement": [statement]}


class Caller:
    """Signs requests with one key, at the time of the gateway's clock."""

    def __init__(self, gateway, key_id, secret, application=None, token=""):
        self._application = application or make_app(gateway)
        self.gateway, self.key_id, self.secret = gateway, key_id, secret
        self._token = {"x-amz-security-token": token} if token else {}

    def at(self, gateway):
        return Caller(gateway, self.key_id, self.secret)

    async def send(self, method, target, body=None):
        user = replace(ROOT, access_key_id=self.key_id, secret_access_key=self.secret)
        client = Client(self._application, user, self.gateway.clock.wall_ms())
        data = b"" if body is None else json.dumps(body).encode()
        return await client.request(method, target, data, self._token)

    async def status(self, method, target="/", body=None):
        return (await self.send(method, target, body)).status

    async def json(self, method, target, body=None):
        answer = await self.send(method, target, body)
        assert answer.status < 300, answer.body
        return json.loads(answer.body)

    async def new_key(self, **fields):
        made = await self.json("POST", KEYS, fields)
        return Caller(
            self.gateway, made["access_key_id"], made["secret_access_key"], self._application
        )

    async def call(self, service, action, **parameters):
        body = urlencode({"Action": action, **parameters}).encode()
        credentials = SigningCredentials(self.key_id, self.secret, service=service)
        signed, digest = SignedRequest("POST", b"/", b"", {"host": HOST}), hashlib.sha256(body)
        headers = sign_headers(
            signed, credentials, self.gateway.clock.wall_ms(), digest.hexdigest()
        )
        return await Client(self._application, None).request("POST", "/", body, headers)


def configured(site: Site, user) -> Caller:
    return Caller(site.gateway, user.access_key_id, user.secret_access_key)
