"""The names that `rucket_platform` exports, and the example program of the manual."""

import json
import subprocess
import sys
from importlib.resources import files

import pulumi
import pytest

import rucket_platform
from rucket_platform.settings_file.stack_fields import sections
from tests.support.paths import REPOSITORY

EXAMPLE = REPOSITORY / "docs/examples/pulumi/__main__.py"


def run(*arguments):
    command = [sys.executable, "-m", "tests.unit.platform.engineless_program", *arguments]
    return json.loads(subprocess.check_output(command, cwd=REPOSITORY))


def test_the_example_declares_the_same_two_replicating_regions_as_a_stack_file():
    names = {region: [f"{region}-{number}" for number in (1, 2, 3)] for region in ("eu", "us")}
    stack_file = {
        "substrate": "hosts",
        "replicate": True,
        "hosts": [{"name": n, "address": f"{n}.example.com"} for r in names for n in names[r]],
        "regions": [
            {"name": r, "nodes": [{"name": n, "host": n} for n in names[r]]} for r in names
        ],
    }

    declared = run(EXAMPLE)

    assert len([name for name in declared["given"] if name.startswith("HostNode ")]) == 6
    peers = declared["given"]["HostNode eu-eu-1"]["sections"]["geo"]["regions"]
    assert "us=us-3.example.com:9004" in peers
    assert declared == run(REPOSITORY / "infra/__main__.py", json.dumps(stack_file))


def test_the_manual_shows_the_example():
    assert EXAMPLE.read_text() in (REPOSITORY / "docs/guides/deploy.md").read_text()


def test_every_model_is_public_and_typed():
    for _, model in sections():
        assert getattr(rucket_platform, model.__name__) is model
    assert all(getattr(rucket_platform, name) for name in rucket_platform.__all__)
    assert not hasattr(rucket_platform, "Section")
    assert (files("rucket_platform") / "py.typed").is_file()


def test_an_invalid_stack_is_reported_as_a_run_error():
    with pytest.raises(
        pulumi.RunError, match=r"regions: the list is empty\. Declare at least one region"
    ):
        rucket_platform.deploy(rucket_platform.Stack())


@pytest.mark.parametrize(
    ("module", "unwanted"),
    [
        ("rucket_platform.topology", {"pulumi", "pydantic", "botocore"}),
        ("rucket_platform.provider.rucket_provider", {"pydantic"}),
    ],
)
def test_the_public_names_cost_other_modules_nothing(module, unwanted):
    code = f"import sys, {module}; print(*sys.modules)"

    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()

    assert unwanted.isdisjoint(loaded)
