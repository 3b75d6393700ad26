"""Signing in to the web console through a real OpenID Connect provider."""

import re

import pytest

from tests.clients.oidc_server import OIDC_PROVIDER, running_issuers
from tests.console.client import ConsoleClient, text_of
from tests.console.servers import client_of, running_server
from tests.support.server import free_ports

pytestmark = pytest.mark.clients


def test_a_person_signs_in_and_gets_the_policies_of_their_groups(
    provide_client, tmp_path, monkeypatch
):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    monkeypatch.setenv("CONSOLE_CALLBACK", f"http://{address}/sign-in/oidc/callback")
    (tmp_path / "secret").write_text("secret of the console")
    with running_issuers(provide_client(OIDC_PROVIDER), "login") as (url,):
        issuer = {"url": url, "audiences": ["console"], "groups_claim": "groups", "timeout_s": 60}
        oidc = {"issuer": url, "client_id": "console", "scopes": ["openid", "groups"]}
        oidc["client_secret_file"] = str(tmp_path / "secret")
        config = {"auth": {"issuers": [issuer]}, "console": {"bind": address, "oidc": oidc}}
        with running_server(tmp_path, config) as server, ConsoleClient(f"http://{address}") as user:
            iam = client_of(server, "iam")
            iam.create_group(GroupName="analysts")
            read_only = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
            iam.attach_group_policy(GroupName="analysts", PolicyArn=read_only)
            client_of(server, "s3").create_bucket(Bucket="reports")

            page = user.get("/sign-in/oidc")
            for prompt in ("login", "consent"):
                action = re.search(r'<form[^>]* action="([^"]+)"', page.text)[1]
                form = {"prompt": prompt, "login": "alice", "password": "any"}
                page = user.http.post(page.url.join(action), data=form)

    assert page.url.path == "/buckets", text_of(page)
    assert "alice" in text_of(page)
    assert "reports" in text_of(page)
