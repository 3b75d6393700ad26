"""A team that has only the wheel deploys, operates and tests Rucket."""

import json
import tempfile
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from rucket_platform.hosts.release import release_name
from rucket_platform.resources import product_version
from tests.deploy.project import REPOSITORY, create_bucket, s3_client
from tests.hosts.deployment import machines_or_skip
from tests.support.server import free_ports
from tests.support.stub_server import StubHandler, StubServer
from tests.support.terminal import Terminal

pytestmark = pytest.mark.timeout(900)  # the first test also installs the wheel

_ONE_WORKER = {"server": {"workers": 1}}


def _directory(terminal: Terminal) -> Path:
    return Path(terminal.environment["PWD"])


def _assert_replicates(regions: dict) -> None:
    with closing(s3_client(regions["eu"])) as eu, closing(s3_client(regions["us"])) as us:
        create_bucket(eu, "first")
        eu.put_object(Bucket="first", Key="hello", Body=b"hello")
        patience = {"Delay": 1, "MaxAttempts": 120}
        us.get_waiter("object_exists").wait(Bucket="first", Key="hello", WaiterConfig=patience)
        assert us.get_object(Bucket="first", Key="hello")["Body"].read() == b"hello"


def test_the_wheel_has_the_files_of_the_checkout_under_two_top_level_names(terminal, venv):
    (record,) = venv.glob("lib/*/site-packages/rucket-*.dist-info/RECORD")
    top_level = {line.split("/")[0] for line in record.read_text().splitlines()}
    terminal.type(". .venv/bin/activate")
    release = "from rucket_platform.hosts.release import release_name; print(release_name())"

    assert top_level == {"..", "rucket", "rucket_platform", record.parent.name}
    assert terminal.type(f"python -c '{release}'").out.strip() == release_name()
    assert terminal.type("rucketctl --version").out == f"rucketctl {product_version()}\n"
    for name, original in (("chart", "infra/charts/rucket"), ("monitoring", "platform/monitoring")):
        shipped = terminal.type(f"rucketctl path {name}").out.strip()
        assert Path(shipped).is_relative_to(venv)
        terminal.type(f"diff -r -x __pycache__ {shipped} {REPOSITORY / original}")
    terminal.type("rucketctl init --template aws")
    terminal.type("rucketctl init --template hosts")
    for name in ("unit", "lock", "expectations", "thresholds"):
        terminal.type(f'test -s "$(rucketctl path {name})"')


def test_the_command_deploys_a_template_and_tests_it(terminal, venv):
    terminal.type(". .venv/bin/activate")
    terminal.type("rucketctl init --template single")
    stack_file = _directory(terminal) / "Pulumi.single.yaml"
    port, metrics_port = free_ports(2)
    text = stack_file.read_text().replace("port: 9020,", f"port: {port},")
    stack_file.write_text(text.replace("port: 9021}", f"port: {metrics_port}}}"))
    (_directory(terminal) / "loadtests.py").write_text("raise SystemExit('not the harness')")

    assert "run `rucketctl up` first" in terminal.type("rucketctl status", expect=1).err
    terminal.type("rucketctl preview")
    up = terminal.type("rucketctl up")
    assert 'eval "$(rucketctl credentials --region home)"' in up.out
    assert "make " not in up.all
    assert "running" in terminal.type("rucketctl status").out
    terminal.type('eval "$(rucketctl credentials --region home --user alice)"')
    assert terminal.environment["AWS_ENDPOINT_URL_S3"] == f"http://127.0.0.1:{port}"
    terminal.type('eval "$(rucketctl env)"; pulumi preview --diff --expect-no-changes')
    terminal.type("rucketctl load run small --stack single --concurrency 2 --duration-s 3")
    assert "kill-all" in terminal.type("rucketctl chaos list").out
    assert "rucketctl conformance run" in terminal.type("rucketctl conformance run --help").out
    assert "no previous release" in terminal.type("rucketctl rollback", expect=1).err
    terminal.type("rucketctl finish")
    terminal.type("rucketctl down --yes")

    assert (_directory(terminal) / "dist" / "load" / "index.html").exists()
    assert list(venv.rglob(".rucket")) == []


def test_plain_pulumi_deploys_a_typed_program_without_an_activated_environment(terminal, tmp_path):
    terminal.type(".venv/bin/rucketctl init --template python")
    program = _directory(terminal) / "__main__.py"
    text = program.read_text()
    for example, port in zip((9000, 9001, 9010, 9011), free_ports(4), strict=True):
        text = text.replace(f"port={example},", f"port={port},")
        text = text.replace(f"port={example})", f"port={port})")
    text = text.replace("metrics_port=", "geo_port={}, metrics_port=").format(*free_ports(2))
    program.write_text(text)
    runtime = {"name": "python", "options": {"virtualenv": ".venv"}}
    project = yaml.safe_dump({"name": "mine", "runtime": runtime})
    (_directory(terminal) / "Pulumi.yaml").write_text(project)
    terminal.examples = {"--local": f"file://{tmp_path}"}
    terminal.environment["PULUMI_CONFIG_PASSPHRASE"] = "the team's own"
    # A language host that an earlier Rucket built and cached does not read `virtualenv`.
    terminal.environment["PULUMI_PYTHON_CMD"] = str(_directory(terminal) / ".venv/bin/python")

    terminal.type("pulumi login --local")
    terminal.type("pulumi stack init dev")
    terminal.type("pulumi up --yes --skip-preview")

    _assert_replicates(
        json.loads(terminal.type("pulumi stack output -j --show-secrets").out)["regions"]
    )
    status = terminal.type(".venv/bin/rucketctl status --stack dev")
    assert f"using the Pulumi backend file://{tmp_path}" in status.err
    assert status.out.count("running") == 2
    terminal.type("pulumi destroy --yes --skip-preview")


def test_an_access_token_reaches_the_backend(terminal):
    authorizations = []

    class Cloud(StubHandler):
        def do_GET(self):
            authorizations.append(self.headers["Authorization"])
            self.send_error(401)

    terminal.type(". .venv/bin/activate; rucketctl init; export PULUMI_ACCESS_TOKEN=pul-example")
    with StubServer(Cloud) as cloud:
        for variable in ("RUCKET_BACKEND_URL", "PULUMI_BACKEND_URL"):
            authorizations.clear()
            url = cloud.url
            terminal.type(f"{variable}={url} rucketctl status", expect=1)
            assert "token pul-example" in authorizations


@pytest.mark.slow
def test_the_command_deploys_a_standalone_stack_file_to_hosts(terminal, tmp_path):
    """The operator's umask is strict, and the archive for the hosts is not cached."""
    with (
        closing(machines_or_skip(tmp_path / "machines", 2)) as machines,
        tempfile.TemporaryDirectory(dir="/tmp") as sockets,
    ):
        addresses = dict(zip(("eu", "us"), machines.addresses, strict=True))
        topology = {
            "substrate": "hosts",
            "allow_plain_http": True,
            "replicate": True,
            "start_timeout_s": 180,
            "settings": _ONE_WORKER,
            "hosts": [{"name": name, "address": address} for name, address in addresses.items()],
            "regions": [
                {"name": name, "nodes": [{"name": f"{name}-1", "host": name}]} for name in addresses
            ],
        }
        stacks = tmp_path / "my stacks"
        stacks.mkdir()
        (stacks / "prod.yaml").write_text(yaml.safe_dump({"config": {"rucket:topology": topology}}))
        terminal.examples = {"stacks/prod.yaml": "'../my stacks/prod.yaml'"}
        terminal.type('. .venv/bin/activate; export PIP_CACHE_DIR="$(python -m pip cache dir)"')
        terminal.environment |= {
            "RUCKET_SSH": machines.ssh,
            "XDG_RUNTIME_DIR": sockets,
            "XDG_CACHE_HOME": str(tmp_path / "cache"),
        }

        up = terminal.type("umask 077; rucketctl up --stack stacks/prod.yaml")

        assert "rucketctl credentials --stack '../my stacks/prod.yaml' --region eu" in up.out
        outputs = terminal.type("rucketctl outputs --show-secrets --stack stacks/prod.yaml")
        _assert_replicates(json.loads(outputs.out)["regions"])
        terminal.type("rucketctl down --stack stacks/prod.yaml")
        assert {path.name for path in stacks.iterdir()} == {"prod.yaml", ".rucket"}
