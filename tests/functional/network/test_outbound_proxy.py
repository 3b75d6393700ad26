"""A real server reaches its identity provider through the configured proxy."""

import asyncio

import httpx
import jwt

from tests.console.servers import client_of
from tests.support.certificates import write_private_chain
from tests.support.server import RucketProcess
from tests.support.tunnel_proxy import tunnel_proxy
from tests.unit.service.sessions.store import FakeKeySource, private_key

HOST = "127.1"  # This spelling of loopback needs no DNS, and is not exempt from the proxy.


def test_a_person_with_a_mapped_group_signs_in_behind_a_proxy(tmp_path):
    write_private_chain(tmp_path, HOST)
    with tunnel_proxy(tmp_path) as proxy:
        proxy.body = asyncio.run(FakeKeySource(["first"]).fetch_key_set())
        url = f"https://{HOST}:{proxy.server_port}/"
        issuer = {
            "url": url,
            "jwks_url": url,
            "audiences": ["rucket"],
            "ca_file": str(tmp_path / "root.pem"),
            "groups_claim": "groups",
            "group_map": {'"Domain Users"': ["staff"]},
            "timeout_s": 60,
        }
        config = {
            "server": {"workers": 1},
            "auth": {"issuers": [issuer]},
            "outbound": {"proxy_url": proxy.url},
        }
        claims = {"iss": url, "aud": "rucket", "sub": "a", "exp": 2**32, "groups": ["Domain Users"]}
        token = jwt.encode(
            claims, jwt.Key.load(private_key("first"), "ES256"), headers={"kid": "first"}
        )
        with RucketProcess(tmp_path / "server", config) as server:
            client_of(server, "iam").create_group(GroupName="staff")
            query = {"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": token}

            response = httpx.get(server.endpoint, params=query, timeout=90, trust_env=False)

    assert "<SessionToken>" in response.text
    assert [target for target, _ in proxy.tunnels] == [f"{HOST}:{proxy.server_port}"]
    assert proxy.requests[0]["user-agent"] == "rucket"
