"""The manual's page on single sign-on, with a real OIDC server, the AWS CLI and `rucket login`.

`tests/kubernetes/test_service_account_tokens.py` runs the page's kubectl commands.
"""

import json
import os
import re
import shlex
import sys
import tomllib
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import httpx
import pytest

from rucket_platform.wait import wait_until
from tests.clients.conftest import ProvideClient
from tests.clients.locked_environments import AWS_CLI
from tests.clients.oidc_server import OIDC_PROVIDER, confirm_code, id_token_of, running_issuers
from tests.support.server import ROOT, RucketProcess
from tests.support.sign_on_page import blocks
from tests.support.terminal import Answer, Terminal

pytestmark = pytest.mark.clients

COMMANDS = blocks("sh")
PERSON, JOB, POD = "Sign in a person", "Set up a CI job", "Set up a pod"
NARROW, REVOKE = "Narrow your own permissions", "Revoke sessions"


@dataclass
class Company:
    server: RucketProcess
    login_url: str
    ci_url: str
    admin: Terminal

    def terminal(self, home: Path, **variables: str) -> Terminal:
        """Returns a terminal without credentials."""
        environment = {
            name: value for name, value in self.admin.environment.items() if "_KEY" not in name
        }
        return Terminal(home, {**environment, "HOME": str(home), **variables}, self.admin.examples)


@pytest.fixture(scope="module")
def company(
    provide_client: ProvideClient, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Company]:
    directory = tmp_path_factory.mktemp("sign-on")
    programs = {"aws": provide_client(AWS_CLI), "rucket": [sys.executable, "-m", "rucket"]}
    (directory / "bin").mkdir()
    for name, command in programs.items():
        (directory / "bin" / name).write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        (directory / "bin" / name).chmod(0o755)
    with running_issuers(provide_client(OIDC_PROVIDER), "login", "ci") as (login_url, ci_url):
        issuers = [
            {**tomllib.loads(blocks("toml")[section][0])["auth"]["issuers"][0], "url": url}
            for section, url in ((PERSON, login_url), (JOB, ci_url))
        ]
        with RucketProcess(directory / "server", {"auth": {"issuers": issuers}}) as server:
            environment = {
                "PATH": f"{directory / 'bin'}:{os.environ['PATH']}",
                "HOME": str(directory),
                "AWS_ACCESS_KEY_ID": ROOT.access_key,
                "AWS_SECRET_ACCESS_KEY": ROOT.secret_key,
                "AWS_DEFAULT_REGION": server.region,
                "AWS_EC2_METADATA_DISABLED": "true",
                **{f"AWS_ENDPOINT_URL_{name}": server.endpoint for name in ("S3", "IAM", "STS")},
            }
            examples = {
                "https://s3.example.com": server.endpoint,
                "https://login.example.com": login_url,
                "https://gitlab.example.com": ci_url,
                "gitlab.example.com": ci_url.removeprefix("http://"),
                "session revoke": f"session revoke --endpoint {server.endpoint}",
            }
            admin = Terminal(directory, environment, examples)
            for command in (*COMMANDS[""], COMMANDS[PERSON][0]):
                admin.type(command)
            yield Company(server, login_url, ci_url, admin)


def sign_in(terminal: Terminal, command: str, name: str, expect: int = 0) -> Answer:
    prompt = Path(terminal.environment["HOME"]) / "prompt"
    prompt.write_text("")
    with ThreadPoolExecutor(1) as pool:
        typed = pool.submit(terminal.type, f"{command.strip()} 2>{prompt}", expect=expect)
        wait_until(lambda: "\n" in prompt.read_text(), timeout_s=120, description="the device code")
        shown = re.match(r"Open (\S+) and confirm the code", prompt.read_text())
        assert shown is not None, prompt.read_text()
        confirm_code(shown[1], name)
        answer = typed.result()
    return Answer(answer.code, answer.out, prompt.read_text())


def test_the_tests_know_every_block_of_the_page() -> None:
    counts = {section: len(found) for section, found in COMMANDS.items()}

    assert counts == {"": 1, PERSON: 4, JOB: 2, POD: 3, NARROW: 1, REVOKE: 1}


def test_a_person_signs_in_and_reads_what_their_groups_allow(company: Company, home: Path) -> None:
    _, login, read, logout = COMMANDS[PERSON]
    alice, cache = company.terminal(home), home / ".cache" / "rucket" / "login" / "default.json"

    assert "/alice.\nThe credentials expire at" in sign_in(alice, login, "alice").out
    assert alice.type(read).out == "revenue,42\n"
    assert "AccessDenied" in alice.type("aws --profile sso s3 ls s3://artifacts", expect=255).err
    assert [path.stat().st_mode & 0o777 for path in (cache, cache.parent)] == [0o600, 0o700]

    # Two SDKs find the credentials due at once, and the issuer accepts a refresh token only once.
    first = json.loads(cache.read_text())
    cache.write_text(json.dumps({**first, "credentials": {**first["credentials"], "renew_ms": 0}}))
    both = alice.type("for _ in 1 2; do rucket login --credential-process & done; wait").out
    (renewed,) = {json.loads(line)["AccessKeyId"] for line in both.splitlines()}
    assert renewed != first["credentials"]["access_key_id"]
    assert both.count("\n") == 2

    company.admin.type(*(line for line in COMMANDS[REVOKE][0].splitlines() if "--subject" in line))
    assert "revoked" in alice.type("aws --profile sso s3 ls s3://reports", expect=255).err

    saved = json.loads(cache.read_text())
    alice.type(logout)
    assert saved["refresh_token"] not in cache.read_text()
    assert "not signed in" in alice.type("rucket login --credential-process", expect=1).err
    expired = {**saved["credentials"], "renew_ms": 0, "expires_ms": 0}
    cache.write_text(json.dumps({**saved, "credentials": expired}))
    assert "invalid_grant" in alice.type("rucket login --credential-process", expect=1).err
    assert "does not match any group" in sign_in(alice, "rucket login", "mallory", expect=1).err
    assert saved["credentials"]["session_token"] not in company.server.log_path.read_text()


def test_a_ci_job_publishes_only_from_the_trusted_branch(company: Company, home: Path) -> None:
    set_up, job = COMMANDS[JOB]
    company.admin.type(set_up)
    subject = "project_path:acme/site:ref_type:branch:ref:"

    fork = company.terminal(home, ID_TOKEN=id_token_of(company.ci_url, f"{subject}fork"))
    fork.environment["TMPDIR"] = str(home)
    assert "AccessDenied" in fork.type(job, expect=1).all
    fork.environment["ID_TOKEN"] = id_token_of(company.ci_url, f"{subject}main")
    fork.type(job)

    assert company.admin.type("aws s3 cp s3://artifacts/build.txt -").out == "build 1\n"
    # Only a subject that has signed in can be revoked.
    revoke = COMMANDS[REVOKE][0].replace(
        "https://login.example.com --subject alice", f"{company.ci_url} --subject {subject}main"
    )
    assert company.admin.type(revoke).out.count("revoked") == len(revoke.strip().splitlines())


def test_the_role_of_a_pod_and_a_narrowed_session_are_created(company: Company) -> None:
    assert ":role/reporter" in company.admin.type(COMMANDS[POD][1]).out
    assert "SessionToken" in json.loads(company.admin.type(COMMANDS[NARROW][0]).out)["Credentials"]


def test_a_token_in_the_url_needs_the_right_audience_and_is_not_logged(company: Company) -> None:
    def exchange(token: str) -> httpx.Response:
        query = {"Action": "AssumeRoleWithWebIdentity", "WebIdentityToken": token}
        return httpx.post(company.server.endpoint, params=query, trust_env=False, timeout=60)

    token = id_token_of(company.login_url, "alice")
    other = id_token_of(company.login_url, "alice", "another-application")

    assert exchange(token).status_code == 200
    assert "Incorrect token audience" in exchange(other).text
    log = company.server.log_path
    wait_until(
        lambda: log.read_text().count("WebIdentityToken=") >= 2,
        timeout_s=60,
        description="the log lines",
    )
    assert token.rpartition(".")[2] not in log.read_text()
