"""The whole gate against a server, whose responses a test alters."""

import json
import socket
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from conformance.gate.__main__ import main
from rucket_platform.clients.transport import Reply, Transport
from rucket_platform.s3model.model.rules import RULES

_SEND = Transport.send
CHECK = "--only=Conditional deletes"


@pytest.fixture(autouse=True)
def _shell(target, monkeypatch, tmp_path, _without_aws_configuration):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", target.accounts[0].access_key_id)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", target.accounts[0].secret_access_key)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture
def gate(target, monkeypatch):
    """Runs a command against a store that may have faults, each of which can replace a reply."""

    def run(command, *arguments, faults=()):
        def send(transport, request):
            replies = (fault(request) for fault in faults)
            return next(filter(None, replies), None) or _SEND(transport, request)

        monkeypatch.setattr(Transport, "send", send)
        store = f"--endpoint={target.endpoint}"
        return main([command, "gate.toml", store, "--shrink-s=0", *arguments])

    return run


def error(status, code):
    return Reply(status, {}, f"<Error><Code>{code}</Code></Error>".encode())


def is_conditional_delete(request):
    return request.method == "DELETE" and "if-match" in request.headers


def wrong_refusal(request):
    return is_conditional_delete(request) and error(412, "PreconditionFailed")


def denied_reads(request):
    return request.method == "GET" and request.url.endswith("/k") and error(403, "AccessDenied")


def outputs():
    return {path.name: path.read_text() for path in Path("dist/gate").glob("*.*")}


def test_every_output_names_a_regression_with_its_rule_and_evidence(gate, capsys):
    assert gate("record", CHECK) == 0
    assert gate("run") == 0

    assert gate("run", faults=[wrong_refusal]) == 1

    files = outputs()
    checks = json.loads(files["results.json"])["checks"]
    name = next(one["name"] for check in checks for one in check["differences"])
    rule, terminal = RULES[name.partition("/")[0]], " ".join(capsys.readouterr().out.split())
    for text in (terminal, *map(files.get, ("index.html", "junit.xml", "summary.md"))):
        assert name in text
        assert rule.statement.partition("'")[0] in text
        assert (rule.recording or rule.url) in text.replace("\\", "")


def test_a_recorded_difference_passes_and_keeps_the_reviewers_reason(gate):
    assert gate("record", CHECK, faults=[wrong_refusal]) == 0
    path = Path("gate.toml")
    name, reason = next(iter(tomllib.loads(path.read_text())["checks"]["accept"].items()))
    path.write_text(path.read_text().replace(json.dumps(reason), '"We never send this."'))

    assert gate("run", faults=[wrong_refusal]) == 0
    assert gate("record", faults=[wrong_refusal]) == 0

    assert tomllib.loads(path.read_text())["checks"]["accept"][name] == "We never send this."


def test_an_accepted_difference_does_not_hide_denied_requests(gate):
    assert gate("record", CHECK, faults=[wrong_refusal]) == 0

    assert gate("run", faults=[wrong_refusal, denied_reads]) == 2

    files = outputs()
    assert "Conditional deletes" in json.loads(files["results.json"])["not_judged"]
    assert "Conditional deletes" in files["summary.md"].partition("### Not judged")[2]
    assert 'errors="1"' in files["junit.xml"]


def test_a_feature_that_the_store_has_lost_fails(gate):
    assert gate("record", CHECK) == 0

    lost = [lambda request: is_conditional_delete(request) and error(501, "NotImplemented")]

    assert gate("run", faults=lost) == 1


def test_an_outage_replaces_no_baseline(gate):
    assert gate("record", CHECK) == 0
    before = Path("gate.toml").read_text()

    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        endpoint = f"--endpoint=http://127.0.0.1:{unused.getsockname()[1]}"

        assert main(["record", "gate.toml", endpoint, "--load=small"]) == 2

    assert Path("gate.toml").read_text() == before
    assert "Measured load" in json.loads(outputs()["results.json"])["not_judged"]


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["run"], "gate.toml"),
        (["record", "--rate=5"], "--rate needs --load"),
        (["record", "--every=5"], "need --conformance"),
        (["record", "--conformance=D0"], "rucketctl conformance prepare"),
        (["record", "--conformance=D0", "--bucket=photos"], "obeys neither --bucket"),
        (["record", "--load=small", "--max-rate=10"], "needs a `rate`"),
        (["record", "--load=smal"], "smal"),
        (["record", "--conformance=D0", "--skip-test=test_bucket_head"], "no test has the ID"),
        (["record", "--conformance=D0", "--users=users.toml"], "accounts are missing: alt"),
    ],
)
def test_a_mistake_stops_the_gate_before_it_runs(gate, capsys, arguments, message):
    Path("users.toml").write_text('[[users]]\nname = "main"\naccess_key = "a"\nsecret_key = "b"')

    assert gate(*arguments) == 2

    assert message in capsys.readouterr().err
    assert not Path("dist/gate").exists()


@pytest.mark.parametrize(
    ("single_account", "arguments", "message"),
    [("true", ["--users=users.toml"], "Record it again with --users"), ("false", [], "--users")],
)
def test_a_run_needs_the_accounts_of_its_recording(
    gate, capsys, single_account, arguments, message
):
    Path("gate.toml").write_text(f"format = 1\n[conformance]\nsingle_account = {single_account}")

    assert gate("run", *arguments) == 2

    assert message in capsys.readouterr().err


@pytest.mark.slow
def test_the_installed_command_records_and_judges_a_load(target):
    def rucketctl(command, *arguments):
        words = ["gate", command, "gate.toml", f"--endpoint={target.endpoint}", *arguments]
        subprocess.run([sys.executable, "-m", "rucket_platform.ctl", *words], check=False)
        return {one["name"]: one for one in json.loads(outputs()["results.json"])["checks"]}

    Path("reads.toml").write_text('objects = 5\n[sizes]\n"1KiB" = 1\n[mix]\nget = 1\n')
    load = ("--load=reads.toml", "--rate=10", "--duration-s=4", "--allow-skips")

    recorded = rucketctl("record", "--only=Access", *load)["Measured load"]

    if "the load generator was the bottleneck" in recorded["evidence"]:
        assert not Path("gate.toml").exists()
    else:
        assert tomllib.loads(Path("gate.toml").read_text())["load"]["rounds"]["GetObject"]
        # Three rounds prove nothing.
        assert rucketctl("run")["GetObject p50_ms"]["status"] == "not applicable"
        assert "load.html" in outputs()
