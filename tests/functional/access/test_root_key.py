"""A real server's generated root key, and its weak keys."""

import os
import re
import select
import signal
from contextlib import closing

import boto3
import httpx
import pytest
from botocore.config import Config

from tests.console.client import ConsoleClient
from tests.support.clients import code_of
from tests.support.forked_rucket import ForkedRucket, run_rucket
from tests.support.polling import WAIT_S_MAX
from tests.support.server import ALICE, RucketProcess, free_ports
from tests.support.syntax_trees import modules_mentioning

FORWARDED = {"X-Forwarded-For": "127.0.0.1"}
_SECRET = re.compile(r"^export AWS_SECRET_ACCESS_KEY=(\w+)", re.MULTILINE)


def _client(server, key, service="s3", headers=None, version=None):
    config = Config(signature_version=version, retries={"total_max_attempts": 1})
    client = boto3.Session(*key).client(
        service, server.region, endpoint_url=server.endpoint, config=config
    )
    client.meta.events.register(
        "before-send", lambda request, **_: request.headers.update(headers or {})
    )
    return client


def _printed_key(server):
    ran = run_rucket("credentials", "-c", str(server.config_path))
    assert ran.returncode == 0, ran.stderr
    return "rucket", _SECRET.search(ran.stdout)[1]


def _banner_on_a_terminal(server):
    reader, terminal = os.openpty()
    with closing(os.fdopen(reader, "rb", 0)) as screen, server.log_path.open("ab") as log:
        process = ForkedRucket(["serve", "-c", str(server.config_path)], terminal, log.fileno())
        try:
            text = b""
            while b"unset" not in text:
                assert select.select([screen], [], [], WAIT_S_MAX)[0], server.log_tail()
                text += screen.read(4096)
        finally:
            process.send_signal(signal.SIGTERM)
            process.wait(WAIT_S_MAX)
            os.close(terminal)
    return text.decode()


def test_a_store_with_the_published_key_gets_a_new_key_and_keeps_its_data(tmp_path):
    published = "rucket", "rucket123"
    config = {"server": {"workers": 1}, "auth": {"secret_key": published[1]}}
    with RucketProcess(tmp_path, config | {"logging": {"format": "pretty"}}) as server:
        s3, iam = _client(server, published), _client(server, published, "iam")
        s3.create_bucket(Bucket="kept")
        s3.put_object(Bucket="kept", Key="key", Body=b"data")
        owner = s3.get_bucket_acl(Bucket="kept")["Owner"]
        iam.create_user(UserName="app")
        app = iam.create_access_key(UserName="app")["AccessKey"]
        session = _client(server, published, "sts").get_session_token()["Credentials"]
        server.stop()
        del server.config["auth"]["secret_key"]
        server.write_config()

        banner = _banner_on_a_terminal(server)
        key = _printed_key(server)
        server.start()

        assert _SECRET.search(banner)[1] == key[1]
        s3 = _client(server, key)
        assert s3.get_object(Bucket="kept", Key="key")["Body"].read() == b"data"
        assert s3.get_bucket_acl(Bucket="kept")["Owner"] == owner
        _client(server, (app["AccessKeyId"], app["SecretAccessKey"]), "sts").get_caller_identity()
        assert code_of(_client(server, published).list_buckets) == "SignatureDoesNotMatch"
        old = session["AccessKeyId"], session["SecretAccessKey"], session["SessionToken"]
        assert code_of(_client(server, old).list_buckets) == "InvalidToken"
        assert run_rucket("admin", "user", "list", "-c", str(server.config_path)).returncode == 0
        server.stop()
    assert "rucket credentials -c" in server.log_path.read_text()
    assert key[1] not in server.log_path.read_text()


@pytest.mark.slow
def test_a_machine_keeps_its_key_without_a_disk(tmp_path):
    disks = [tmp_path / f"disk-{number}" for number in range(3)]
    config = {
        "server": {"workers": 1},
        "storage": {"assume_separate_disks": True},
        "machine": {"disks": list(map(str, disks))},
    }
    server = RucketProcess(tmp_path, config)
    del server.config["auth"]["secret_key"]
    with server:
        key = _printed_key(server)
        _client(server, key).create_bucket(Bucket="kept")
        server.stop()
        disks[0].rename(tmp_path / "lost")

        assert _printed_key(server) == key
        server.start()
        _client(server, key).head_bucket(Bucket="kept")
        assert run_rucket("admin", "user", "list", "-c", str(server.config_path)).returncode == 0
    assert key[1] not in server.log_path.read_text()


def test_a_weak_key_works_only_for_requests_that_no_proxy_has_forwarded(tmp_path):
    key, console = ("test", "test"), f"127.0.0.1:{free_ports(1)[0]}"
    config = {
        "server": {"workers": 1, "proxy_networks": ["127.0.0.1"]},
        "auth": {"access_key": key[0], "secret_key": key[1]},
        "console": {"enabled": True, "bind": console},
    }
    with RucketProcess(tmp_path, config) as server, httpx.Client(trust_env=False) as http:
        s3 = _client(server, key, version="s3v4")
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="key", Body=b"data")
        issued = _client(server, key, "sts").get_session_token()["Credentials"]
        session = issued["AccessKeyId"], issued["SecretAccessKey"], issued["SessionToken"]
        target = {"Bucket": "bucket", "Key": "key"}
        signers = s3, _client(server, key, version="s3")
        urls = [each.generate_presigned_url("get_object", target) for each in signers]
        form = s3.generate_presigned_post("bucket", "posted")

        def accepted(headers):
            calls = [
                lambda: _client(server, key, "s3", headers).get_object(**target),
                lambda: _client(server, key, "s3", headers).put_object(**target, Body=b"data"),
                lambda: _client(server, session, "s3", headers).get_object(**target),
                _client(server, key, "iam", headers).list_users,
                _client(server, key, "sts", headers).get_session_token,
            ]
            responses = [
                *(http.get(url, headers=headers) for url in urls),
                http.post(form["url"], data=form["fields"], files={"file": b"x"}, headers=headers),
            ]
            with ConsoleClient(f"http://{console}") as browser:
                browser.http.headers.update(headers)
                responses.append(browser.try_sign_in(*key))
            return {code_of(call) != "AccessDenied" for call in calls} | {
                each.status_code != 403 for each in responses
            }

        assert accepted({}) == {True}
        for headers in (FORWARDED, {"Via": "1.1 front"}, {"Forwarded": "for=198.51.100.7"}):
            assert accepted(headers) == {False}, headers
        _client(server, (ALICE.access_key, ALICE.secret_key), "s3", FORWARDED).list_buckets()


def test_every_signature_is_checked_against_the_rule_for_weak_keys():
    users = {name for name, _ in modules_mentioning("resolve_credentials|resolve_session")}

    assert {name for name in users if name.startswith("wire/")} == {"wire/s3/authentication.py"}
