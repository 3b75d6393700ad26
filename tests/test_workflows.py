"""Hosted workflows and `.ci/run` call targets of the Makefile, and the same ones."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import tomllib
from collections import defaultdict
from functools import cache
from itertools import takewhile
from pathlib import Path
from typing import Any, Final

import pytest
import yaml

from chaos.scenarios import SCENARIOS
from rucket_platform.tools.helm import HELM_VERSION
from tests.support.makefile import make_targets, makefile_text

_ROOT: Final = Path(__file__).parent.parent
_WORKFLOWS: Final = _ROOT / ".github" / "workflows"
_PREPARE: Final = "./.github/actions/prepare"


def _commands(node: Any) -> list[str]:
    """The shell commands of a workflow: what steps run, and what is handed to `make.yml`."""
    if isinstance(node, list):
        return [command for each in node for command in _commands(each)]
    if not isinstance(node, dict):
        return []
    own = [node[key] for key in ("run", "command") if isinstance(node.get(key), str)]
    return own + [command for each in node.values() for command in _commands(each)]


def _targets(commands: list[str]) -> set[str]:
    found = set()
    for line in "\n".join(commands).splitlines():
        if re.search(r"\bmake ", line):
            words = shlex.split(line)
            arguments = takewhile(lambda word: word != "||", words[words.index("make") + 1 :])
            found |= {word for word in arguments if re.fullmatch(r"[a-z][a-z-]*", word)}
    return found


def _targets_of_workflow(name: str) -> set[str]:
    return _targets(_commands(yaml.safe_load((_WORKFLOWS / name).read_text())))


def test_workflows_call_targets_that_exist() -> None:
    """A target that is renamed takes its workflow along."""
    known = make_targets()
    called = {path.name: _targets_of_workflow(path.name) for path in _WORKFLOWS.glob("*.yml")}

    assert called["tests.yml"]
    assert {name: targets - known for name, targets in called.items() if targets - known} == {}


@cache
def _steps(script: str, seed: int = 1) -> list[str]:
    """Each step of `.ci/run` or `.ci/full`, as `step MINUTES NAME COMMAND`."""
    if script == "full":
        command, environment = [_ROOT / ".ci" / "full", "--list"], os.environ | {"SEED": str(seed)}
        text = subprocess.check_output(command, env=environment, text=True)
    else:
        text = (_ROOT / ".ci" / script).read_text()
    return re.findall(r"^step \d.*$", text, re.MULTILINE)


def _parts(script: str) -> list[str]:
    return list(dict.fromkeys(step.split()[2].partition("-")[0] for step in _steps(script)))


def test_a_hosted_change_passes_every_step_of_the_ci_script_in_parallel_jobs() -> None:
    job = _jobs("tests.yml")["merge"]

    assert job["with"]["command"] == ".ci/run ${{ matrix.step }}"
    assert job["strategy"]["matrix"]["step"] == _parts("run")
    assert job["with"]["minutes"] > max(int(step.split()[1]) for step in _steps("run"))


def test_the_hosted_merge_checks_have_a_cache() -> None:
    (caching,) = _steps_using("actions/cache", _jobs("make.yml")["make"]["steps"])
    patterns = re.findall(r"'([^']+)'", caching["with"]["key"])

    assert "matrix.step" in _jobs("tests.yml")["merge"]["with"]["cache"]
    assert patterns
    assert [pattern for pattern in patterns if not any(_ROOT.glob(pattern))] == []


def test_lint_and_types_are_checked_first() -> None:
    assert "check" in _targets(_steps("run")[:1])


def test_the_ci_script_has_no_conditional_steps() -> None:
    body = (_ROOT / ".ci" / "run").read_text().partition("source .ci/steps.sh")[2]

    assert body.strip().splitlines() == [*_steps("run"), 'run_steps "$@"']
    assert "$" not in "".join(_steps("run"))


def test_the_full_tier_runs_every_suite_that_the_ci_script_omits_or_shortens() -> None:
    makefile = makefile_text()
    suites = set(re.findall(r"^([a-z]+-test):", makefile, re.MULTILINE))
    # OpenTofu needs a manual installation, and the unit tests run the monitoring rules.
    suites -= {"opentofu-test", "monitoring-test"}
    suites |= _targets([step for step in _steps("run") if "SLOW=skip" in step])
    full = _targets(_steps("full"))

    assert {suite for suite in suites if not {suite, f"{suite}-all"} & full} == set()
    assert full <= make_targets()


def _selected(script: str, part: str) -> list[str]:
    return [step for step in _steps(script) if f"{step.split()[2]}-".startswith(f"{part}-")]


def test_the_weekly_workflow_runs_every_step_of_the_full_tier_once() -> None:
    jobs = _jobs("full.yml")["part"], _jobs("weekly.yml")["fresh"]
    parts = [part for job in jobs for part in job["strategy"]["matrix"]["part"]]
    selections = [_selected("full", part) for part in parts]

    assert all(selections)
    assert sorted(step for steps in selections for step in steps) == sorted(_steps("full"))
    assert _jobs("weekly.yml")["full"]["uses"] == "./.github/workflows/full.yml"


def test_every_step_with_fixed_seeds_gates_a_release_and_no_other_step_does() -> None:
    parts = _jobs("full.yml")["part"]["strategy"]["matrix"]["part"]
    gating = {step for part in parts for step in _selected("full", part)}

    assert gating == set(_steps("full")) - set(_selected("full", "fresh"))
    assert gating <= set(_steps("full", seed=2))
    assert not {"search", "soak"} & _targets(list(gating))


def test_the_files_and_scenarios_that_the_release_suite_selects_exist() -> None:
    words = " ".join(_steps("full")).replace("\\", "")
    files = re.findall(r"tests/\S+\.py", words)
    (scenarios,) = re.findall(r"SCENARIOS=(.*?) ARGS", words)

    assert files
    assert [file for file in files if not (_ROOT / file).exists()] == []
    assert set(scenarios.split()) <= {each.name for each in SCENARIOS}


@pytest.mark.parametrize(
    ("script", "workflow", "name"),
    [("run", "tests.yml", "merge"), ("full", "full.yml", "part"), ("full", "weekly.yml", "fresh")],
)
def test_the_limits_of_the_steps_fit_into_their_hosted_job(script, workflow, name) -> None:
    job = _jobs(workflow)[name]
    parts = next(iter(job["strategy"]["matrix"].values()))
    preparation = re.findall(r"run_command (\d+) ", (_ROOT / ".ci" / "steps.sh").read_text())
    available = job["with"]["minutes"] - sum(map(int, preparation))
    needed = {part: sum(int(one.split()[1]) for one in _selected(script, part)) for part in parts}

    assert preparation
    assert job["with"]["minutes"] <= 360  # GitHub's limit
    assert {part: minutes for part, minutes in needed.items() if minutes > available} == {}


def test_other_users_can_enter_the_home_directory_of_a_hosted_runner(tmp_path) -> None:
    tmp_path.chmod(0o750)
    (opening,) = (command for command in _commands(_preparation()) if "$HOME" in command)

    subprocess.run(["bash", "-ec", opening], env=os.environ | {"HOME": str(tmp_path)}, check=True)

    assert tmp_path.stat().st_mode & 0o777 == 0o751


def test_every_hosted_job_that_runs_as_root_is_prepared_first() -> None:
    for workflow in _WORKFLOWS.glob("*.yml"):
        for name, job in _jobs(workflow.name).items():
            steps = job.get("steps", [])
            unprepared = takewhile(lambda step: step.get("uses") != _PREPARE, steps)
            assert "sudo" not in "".join(_commands(list(unprepared))), name


def test_the_full_tier_runs_every_shard_of_a_suite_once() -> None:
    shards = defaultdict(list)
    for step in _steps("full"):
        if found := re.search(r" (make .*) SHARD=(\d+)/(\d+)", step):
            shards[found[1], int(found[3])].append(int(found[2]))
    names = [step.split()[2] for step in _steps("full")]

    assert shards
    assert all(numbers == list(range(1, count + 1)) for (_, count), numbers in shards.items())
    assert len(set(names)) == len(names)


def test_every_job_has_a_time_limit_and_says_what_it_may_do() -> None:
    """A job that calls another workflow has the limit of that one."""
    workflows = {path.name: yaml.safe_load(path.read_text()) for path in _WORKFLOWS.glob("*.yml")}

    assert [name for name, workflow in workflows.items() if "permissions" not in workflow] == []
    assert [
        (name, job)
        for name, workflow in workflows.items()
        for job, content in workflow["jobs"].items()
        if "uses" not in content and "timeout-minutes" not in content
    ] == []


def _jobs(name: str) -> dict[str, Any]:
    return yaml.safe_load((_WORKFLOWS / name).read_text())["jobs"]


def _go_version(file: str) -> tuple[int, ...]:
    found = re.search(r"^go (\S+)", (_ROOT / file).read_text(), re.MULTILINE)
    return tuple(map(int, found[1].split(".")))


def test_both_tiers_gate_a_release() -> None:
    assert {"test", "test-all"} <= _targets(_steps("run"))
    jobs = _jobs("release.yml")
    called = {jobs[job].get("uses") for job in jobs["publish"]["needs"]}

    assert {"./.github/workflows/tests.yml", "./.github/workflows/full.yml"} <= called


def _steps_using(action: str, steps: list[Any]) -> list[Any]:
    return [step for step in steps if step.get("uses", "").partition("@")[0] == action]


def _preparation() -> list[Any]:
    return yaml.safe_load((_ROOT / _PREPARE / "action.yml").read_text())["runs"]["steps"]


def test_a_release_publishes_only_what_the_rehearsal_has_tested() -> None:
    jobs = _jobs("release.yml")
    (download,) = _steps_using("actions/download-artifact", jobs["publish"]["steps"])
    producers = [
        name
        for name, job in jobs.items()
        for step in _steps_using("actions/upload-artifact", job.get("steps", []))
        if step["with"]["name"] == download["with"]["name"]
    ]

    assert producers == ["rehearsal"]
    assert "rehearsal" in jobs["publish"]["needs"]
    assert _targets(_commands(jobs["rehearsal"])) == {"release-rehearsal"}
    assert "release-rehearsal" in _targets(_steps("full"))


def test_a_manual_release_run_publishes_nothing() -> None:
    workflow = yaml.safe_load((_WORKFLOWS / "release.yml").read_text())

    assert workflow[True] == {"push": {"tags": ["v*"]}, "workflow_dispatch": None}  # YAML's `on`
    assert workflow["jobs"]["publish"]["if"] == "github.event_name == 'push'"


def test_hosted_jobs_use_the_pinned_helm_and_pulumi(tmp_path) -> None:
    """The runner has its own versions, which Rucket would find on PATH."""
    for program in ("helm", "pulumi"):
        (tmp_path / program).touch(0o755)
    (tmp_path / "rm").symlink_to(shutil.which("rm"))
    (removal,) = (command for command in _commands(_preparation()) if "helm" in command)
    environment = {"PATH": str(tmp_path), "GITHUB_ENV": os.devnull}
    script = f'sudo() {{ "$@"; }}\n{removal}'
    subprocess.run([shutil.which("bash"), "-ec", script], env=environment, check=True)
    jobs = _jobs("release.yml")
    (helm,) = _steps_using("azure/setup-helm", jobs["publish"]["steps"])

    assert [path.name for path in tmp_path.iterdir()] == ["rm"]
    assert _steps_using(_PREPARE, _jobs("make.yml")["make"]["steps"])
    assert _steps_using(_PREPARE, jobs["rehearsal"]["steps"])
    assert helm["with"]["version"] == f"v{HELM_VERSION}"


def test_every_change_is_tested_on_the_required_python() -> None:
    project = tomllib.loads((_ROOT / "pyproject.toml").read_text())["project"]
    (version,) = re.findall(r"Python :: (3\.\d+)", "\n".join(project["classifiers"]))
    (setup,) = _steps_using("actions/setup-python", _preparation())

    assert project["requires-python"] == f">={version}"
    assert setup["with"]["python-version"] == version
    for page in ("README.md", "docs/getting-started/install.md"):
        assert f"Python {version}" in (_ROOT / page).read_text()


def test_the_installed_go_builds_every_module() -> None:
    """setup-go exports GOTOOLCHAIN=local, so Go cannot download a newer toolchain."""
    (setup,) = _steps_using("actions/setup-go", _preparation())
    modules = subprocess.check_output(["git", "ls-files", "*go.mod"], cwd=_ROOT, text=True).split()

    assert _go_version(setup["with"]["go-version-file"]) == max(map(_go_version, modules))


def test_hosted_jobs_install_the_same_packages_as_the_ci_script() -> None:
    assert any(command.endswith(".ci/packages") for command in _commands(_jobs("make.yml")))


def test_the_sbom_of_the_wheel_keeps_its_serial_number() -> None:
    """actions/attest requires the serial number, which --output-reproducible omits."""
    (command,) = re.findall(r".*cyclonedx_py.*", makefile_text())

    assert "--output-reproducible" not in command


def test_nothing_is_pushed_before_everything_is_signed_and_uploaded() -> None:
    jobs = _jobs("release.yml")
    steps = jobs.pop("publish")["steps"]
    pushing = re.compile(r"docker://|(helm|docker) push|--draft=false|release create(?!.*--draft)")
    is_public = [
        bool(pushing.search(step.get("run", "")) or step.get("with", {}).get("push-to-registry"))
        for step in steps
    ]

    assert any(is_public)
    assert is_public == sorted(is_public)
    assert not any("uses" in step for step, public in zip(steps, is_public, strict=True) if public)
    assert not pushing.search("\n".join(_commands(jobs)))
    assert not any("permissions" in job for job in jobs.values())


def test_a_release_has_an_image_and_an_attested_sbom_for_both_architectures() -> None:
    jobs = _jobs("release.yml")
    attested = {step.get("with", {}).get("sbom-path") for step in jobs["publish"]["steps"]}

    assert jobs[jobs["rehearsal"]["needs"]]["runs-on"].endswith("-arm")
    assert {f"release/rucket-image-{arch}.cdx.json" for arch in ("amd64", "arm64")} <= attested
    assert {"release-image", "release-rehearsal"} == _targets_of_workflow("release.yml")


def test_the_help_is_short_and_the_full_help_lists_every_target():
    def listed(target):
        text = subprocess.check_output(["make", "--silent", target], cwd=_ROOT, text=True)
        return set(re.findall(r"^  ([a-z-]+) ", text, re.MULTILINE))

    assert {"up", "test", "help-all"} <= listed("help")
    assert listed("help-all") == make_targets()
