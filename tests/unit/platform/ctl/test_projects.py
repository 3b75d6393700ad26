"""`rucketctl` creates projects, finds stacks in any directory, and selects their backend."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml
from pulumi import automation

from rucket_platform.ctl.__main__ import main
from rucket_platform.errors import StackError
from rucket_platform.provider.discovery import install_launcher
from rucket_platform.provider.engine.login import without_secrets
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.stacks.recovery import drop_pending_operations
from rucket_platform.stacks.workspace import (
    Workspace,
    environment,
    open_workspace,
    overriding_variables,
    prepare,
)
from rucket_platform.tools.pinned import ToolSet
from tests.support.paths import REPOSITORY

_TOOLS = ToolSet(Path("/nowhere"), "test")
_CLOUD = "https://api.pulumi.com"


@pytest.fixture(autouse=True)
def _new_user(tmp_path, monkeypatch):
    for name in list(os.environ):
        if name.startswith(("PULUMI_", "RUCKET_")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("RUCKET_COMMAND", "rucketctl")
    monkeypatch.setenv("RUCKET_STACK", "")
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def project(tmp_path):
    assert main(["init", "storage", "--stack", "prod"]) == 0
    return tmp_path / "storage"


def _log_in(tmp_path, url):
    home = tmp_path / "home" / ".pulumi"
    home.mkdir(parents=True)
    (home / "credentials.json").write_text(json.dumps({"current": url}))
    return home


@pytest.mark.parametrize(
    "template",
    ["local", "single", "cluster", "regions", "buckets", "containers", "hosts", "kubernetes"],
)
def test_each_template_is_a_valid_project(tmp_path, template):
    assert main(["init", "--template", template]) == 0

    workspace = open_workspace(None)

    assert (workspace.stack, workspace.state) == (template, tmp_path / ".rucket")
    read_topology(yaml.safe_load(workspace.stack_file.read_text())["config"]["rucket:topology"])


@pytest.mark.parametrize("template", ["aws", "python"])
def test_templates_with_a_program_of_their_own_do_not_name_the_checkout(tmp_path, template):
    assert main(["init", "--template", template]) == 0

    assert "../" not in (tmp_path / "Pulumi.yaml").read_text()
    assert "deploy_stack_file" not in (tmp_path / "__main__.py").read_text()


def test_init_adds_a_stack_but_never_overwrites_a_file(project, capsys):
    (project / "Pulumi.prod.yaml").write_text("edited")

    assert main(["init", str(project), "--stack", "prod"]) == 1
    assert main(["init", str(project), "--template", "python"]) == 1
    assert main(["init", str(project), "--stack", "../escape"]) == 1
    assert main(["init", str(project), "--template", "hosts"]) == 0

    assert "already contains Pulumi.prod.yaml" in capsys.readouterr().err
    assert (project / "Pulumi.prod.yaml").read_text() == "edited"
    with pytest.raises(StackError, match=r"choose a stack .* hosts, prod"):
        open_workspace(None)


def test_init_says_how_an_existing_program_deploys_the_new_stack_file(tmp_path, capsys):
    (tmp_path / "Pulumi.yaml").write_text("name: mine\nruntime: python\n")
    (tmp_path / "__main__.py").write_text("import pulumi\n")

    assert main(["init"]) == 0

    assert "deploy_stack_file()" in capsys.readouterr().out
    assert (tmp_path / "__main__.py").read_text() == "import pulumi\n"


def test_a_name_and_a_path_select_the_same_workspace(project, monkeypatch):
    (project / "below").mkdir()
    monkeypatch.chdir(project / "below")
    by_name = open_workspace("prod")
    monkeypatch.chdir(project.parent)

    assert open_workspace("storage/Pulumi.prod.yaml") == by_name
    assert (by_name.project, by_name.state) == ("storage", project / ".rucket")


def test_a_standalone_stack_file_keeps_its_state_beside_it(tmp_path):
    _log_in(tmp_path, _CLOUD)
    (tmp_path / "prod.yaml").write_text("config: {}")

    workspace = open_workspace("prod.yaml")
    prepare(workspace)

    assert workspace.backend_url == f"file://{tmp_path}/.rucket/pulumi/state"
    assert (workspace.infra / "Pulumi.prod.yaml").resolve() == tmp_path / "prod.yaml"


@pytest.mark.parametrize(
    ("argument", "message"),
    [
        ("prod", "no Pulumi project in .* `rucketctl init`"),
        ("missing.yaml", "does not exist"),
        ("storage/Pulumi.yaml", "is a project file"),
        ("storage/prod.yaml", "both declare a stack named prod"),
    ],
)
def test_a_wrong_stack_argument_is_explained(project, monkeypatch, argument, message):
    (project / "prod.yaml").touch()
    monkeypatch.chdir(project.parent)

    with pytest.raises(StackError, match=message):
        open_workspace(argument)


@pytest.mark.usefixtures("project")
def test_a_login_is_used_with_the_users_own_settings(tmp_path):
    _log_in(tmp_path, _CLOUD)

    workspace = open_workspace("acme/prod")

    assert (workspace.backend_url, workspace.qualified_stack) == (_CLOUD, "acme/prod")
    assert not {"PULUMI_HOME", "PULUMI_BACKEND_URL"} & set(environment(workspace, _TOOLS))
    assert overriding_variables(workspace) == ()


@pytest.mark.usefixtures("project")
def test_a_later_login_does_not_hide_a_stack_in_the_private_backend(tmp_path):
    before = open_workspace("prod")
    before.checkpoint.parent.mkdir(parents=True)
    before.checkpoint.touch()

    _log_in(tmp_path, _CLOUD)

    assert open_workspace("prod") == before


@pytest.mark.usefixtures("project")
def test_a_named_cloud_backend_gets_the_users_token_and_logins(tmp_path, monkeypatch):
    home = _log_in(tmp_path, _CLOUD)
    monkeypatch.setenv("RUCKET_BACKEND_URL", _CLOUD)

    workspace = open_workspace("prod")

    assert environment(workspace, _TOOLS)["PULUMI_CREDENTIALS_PATH"] == str(home)
    assert "PULUMI_ACCESS_TOKEN" not in overriding_variables(workspace)


@pytest.mark.usefixtures("project")
def test_the_environment_of_one_project_does_not_capture_another(tmp_path, monkeypatch):
    for name, value in environment(open_workspace("prod"), _TOOLS).items():
        monkeypatch.setenv(name, value)
    assert main(["init", str(tmp_path / "other"), "--stack", "prod"]) == 0

    workspace = open_workspace("prod")

    assert workspace.state == tmp_path / "other" / ".rucket"
    assert workspace.backend.is_relative_to(workspace.state)


def test_the_backend_is_shown_without_its_password():
    assert without_secrets("postgres://me:secret@db/state?key=secret") == "postgres://db/state"


def test_the_shared_launcher_starts_each_projects_own_python(tmp_path):
    launchers = set()
    for name in ("first project", "second"):
        (tmp_path / name / "program").mkdir(parents=True)
        python = tmp_path / f"python of {name}"
        python.write_text(f'#!/bin/sh\necho {name} "$@"\n')
        python.chmod(0o755)
        launchers.add(install_launcher(tmp_path / "home", tmp_path / name, str(python)))
    (launcher,) = launchers

    def started_in(directory):
        return subprocess.run(
            [launcher, "address"], cwd=directory, capture_output=True, text=True, check=False
        )

    assert started_in(tmp_path / "first project" / "program").stdout.startswith("first project")
    assert started_in(tmp_path / "second").stdout.endswith("rucket_platform.provider address\n")
    assert "Activate its virtual environment" in started_in(tmp_path).stderr


def test_the_command_explains_a_missing_extra():
    hide = "import sys; sys.modules['pulumi'] = None"
    run = "from rucket_platform.ctl.__main__ import main; sys.exit(main(['up']))"

    done = subprocess.run(
        [sys.executable, "-c", f"{hide}; {run}"], capture_output=True, text=True, check=False
    )

    assert (done.returncode, "rucket[platform]" in done.stderr) == (2, True)


class _InterruptedStack:
    def __init__(self, *operations):
        self.pending = [
            {"type": action, "resource": {"type": kind, "urn": f"urn::{kind}::a"}}
            for action, kind in operations
        ]

    def export_stack(self):
        return automation.Deployment(3, {"pending_operations": self.pending})

    def import_stack(self, state):
        self.pending = state.deployment.get("pending_operations", [])


def test_an_interrupted_creation_of_a_foreign_resource_is_kept_and_reported(tmp_path):
    workspace = Workspace(tmp_path, tmp_path, "prod", "s3://state")
    own, instance = ("creating", "rucket:platform:HostNode"), "aws:ec2/instance:Instance"
    repeatable = _InterruptedStack(own, ("updating", instance))
    orphaned = _InterruptedStack(own, ("creating", instance))

    assert drop_pending_operations(workspace, repeatable) == 2
    with pytest.raises(StackError, match=f"(?s)urn::{instance}::a.*--import-pending-creates"):
        drop_pending_operations(workspace, orphaned)

    assert (len(repeatable.pending), len(orphaned.pending)) == (0, 2)


def test_every_project_selects_its_toolchain(project, tmp_path):
    (tmp_path / "dev.yaml").write_text("config: {}\n")
    standalone = open_workspace(str(tmp_path / "dev.yaml"))
    prepare(standalone)

    for directory in (project, standalone.infra, REPOSITORY / "infra", REPOSITORY / "infra/aws"):
        runtime = yaml.safe_load((directory / "Pulumi.yaml").read_text())["runtime"]
        assert runtime["options"]["toolchain"] == "pip"


def test_only_a_new_project_asks_for_confirmation(project):
    assert open_workspace(str(project / "Pulumi.prod.yaml")).confirms

    (project / "Pulumi.yaml").write_text("name: storage\nruntime: python\n")

    assert not open_workspace(str(project / "Pulumi.prod.yaml")).confirms
