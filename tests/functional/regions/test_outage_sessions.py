"""Every kind of session works during an outage, although no session was issued before it."""

import asyncio
from contextlib import ExitStack

import boto3
import httpx
import jwt
import pytest

from tests.console.client import ConsoleClient
from tests.console.servers import client_of, console_url, with_console
from tests.support.certificates import write_private_chain
from tests.support.regions import NAMES, Regions, rucket_output
from tests.support.server import ROOT
from tests.support.slow_link import SlowLink
from tests.support.tunnel_proxy import tunnel_proxy
from tests.unit.service.sessions.store import FakeKeySource, private_key

_HOST = "127.1"  # This spelling of loopback is not exempt from the proxy, which acts as the issuer.
_SILENCE_S = 600.0


def _sign_in(server, _issuer_url):
    with ConsoleClient(console_url(server)) as console:
        console.try_sign_in(ROOT.access_key, ROOT.secret_key)
        assert "photos" in console.get("/buckets").text


def _get_session_token(server, _issuer_url):
    found = client_of(server, "sts").get_session_token()["Credentials"]
    key = found["AccessKeyId"], found["SecretAccessKey"], found["SessionToken"]
    session = boto3.Session(*key, region_name=NAMES[1])
    assert session.client("s3", endpoint_url=server.endpoint).head_bucket(Bucket="photos")


def _exchange_web_token(server, issuer_url):
    claims = {"iss": issuer_url, "aud": "rucket", "sub": "a", "exp": 2**32, "groups": ["staff"]}
    key = jwt.Key.load(private_key("first"), "ES256")
    token = jwt.encode(claims, key, headers={"kid": "first"})
    query = {"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": token}
    response = httpx.get(server.endpoint, params=query, timeout=60, trust_env=False)
    assert "<SessionToken>" in response.text


def _share(server, _issuer_url):
    link = rucket_output("admin", "objects", "share", "photos/cat", "-e", server.endpoint)
    assert httpx.get(link.split()[0], trust_env=False).content == b"miaow"


_USES = (_sign_in, _get_session_token, _exchange_web_token, _share)


@pytest.mark.parametrize(
    "first", [_USES[0], *(pytest.param(use, marks=pytest.mark.slow) for use in _USES[1:])]
)
def test_sessions_are_issued_while_the_link_drops_all_packets(tmp_path, first):
    write_private_chain(tmp_path, _HOST)
    with ExitStack() as stack:
        proxy = stack.enter_context(tunnel_proxy(tmp_path))
        proxy.body = asyncio.run(FakeKeySource(["first"]).fetch_key_set())
        url = f"https://{_HOST}:{proxy.server_port}/"
        issuer = {
            "url": url,
            "jwks_url": url,
            "audiences": ["rucket"],
            "ca_file": str(tmp_path / "root.pem"),
            "groups_claim": "groups",
            "group_map": {"staff": ["staff"]},
        }
        settings = {
            "auth": {"issuers": [issuer]},
            "outbound": {"proxy_url": proxy.url},
        }
        regions = Regions(tmp_path, {NAMES[1]: settings})
        link, server = SlowLink(regions, stack), with_console(regions.servers[NAMES[1]])
        _, s3 = regions.start(stack)
        s3.create_bucket(Bucket="photos")
        s3.put_object(Bucket="photos", Key="cat", Body=b"miaow")
        client_of(server, "iam").create_group(GroupName="staff")
        link.pause_s = _SILENCE_S

        for use in (first, *_USES):
            use(server, url)
