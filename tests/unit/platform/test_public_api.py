"""The public Python API, its reference page, and the example program of the manual."""

import json
import re
import subprocess
import sys
import tomllib
from importlib.resources import files

import pulumi
import pytest

import rucket_platform
from rucket_platform.settings_file.stack_fields import sections
from tests.support.paths import REPOSITORY
from tests.unit.platform.forked_programs import run_engineless

EXAMPLE = REPOSITORY / "docs/examples/pulumi/__main__.py"
_ROW = re.compile(r"^\| `(rucket[\w.]*)` \|([^|]*)\|", re.MULTILINE)
_IMPORT = re.compile(r"^ *from (rucket[\w.]*) import (\([^)]*\)|[\w, ]+)", re.MULTILINE)
# What the Pulumi programs and the manuals of the last release import.
RELEASED_IMPORTS = """
from rucket_platform import Host, Node, Region, Stack, deploy
from rucket_platform.components.deployment import Deployment, DeploymentArgs
from rucket_platform.components.host_address import HostAddress, with_addresses
from rucket_platform.components.kubernetes_region import IMAGE
from rucket_platform.containers import RucketContainer
from rucket_platform.errors import SubstrateError, TopologyError
from rucket_platform.fixtures.mock import mock_s3
from rucket_platform.hosts.machine_restart import MachineRestart
from rucket_platform.hosts.release import RELEASE, release_name
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.settings_file.cluster_section import CLUSTER
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.stacks.program import deploy_stack_file
from rucket_platform.topology import DataRemoval, Host, Node, Region, Topology
"""


def names_in(pattern, text):
    """Return pairs of a module and a name. The name is empty if only the module is listed."""
    return {
        (module, name)
        for module, names in pattern.findall(text)
        for name in re.findall(r"\w+", names) or [""]
    }


PUBLISHED = names_in(_ROW, (REPOSITORY / "docs/reference/python-api.md").read_text())


def run(*arguments):
    return run_engineless("program", *arguments)


def test_the_example_declares_the_same_two_replicating_regions_as_a_stack_file():
    names = {region: [f"{region}-{number}" for number in (1, 2, 3)] for region in ("eu", "us")}
    stack_file = {
        "substrate": "hosts",
        "replicate": True,
        "tls": {},
        "hosts": [{"name": n, "address": f"{n}.example.com"} for r in names for n in names[r]],
        "regions": [
            {"name": r, "nodes": [{"name": n, "host": n} for n in names[r]]} for r in names
        ],
    }

    declared = run(EXAMPLE)

    assert len([name for name in declared["given"] if name.startswith("HostNode ")]) == 6
    peers = declared["given"]["HostNode eu-eu-1"]["sections"]["geo"]["regions"]
    assert "us=us-3.example.com:9004" in peers
    from_file = run(REPOSITORY / "infra/__main__.py", json.dumps(stack_file))
    # Each run generates its own certificates and keys.
    pem = re.compile(r"-----BEGIN.*?-----END")
    assert pem.sub("", json.dumps(declared, sort_keys=True)) == pem.sub(
        "", json.dumps(from_file, sort_keys=True)
    )


def test_the_manual_shows_the_example():
    assert EXAMPLE.read_text() in (REPOSITORY / "docs/reference/stacks.md").read_text()


def test_every_published_name_can_be_imported():
    lines = [f"from {m} import {name}" if name else f"import {m}" for m, name in sorted(PUBLISHED)]

    result = subprocess.run(
        [sys.executable, "-c", "\n".join(lines)], capture_output=True, text=True, check=False
    )

    assert result.returncode == 0, result.stderr


def test_everything_that_released_and_current_programs_import_is_published():
    patterns = ("infra/*.py", "infra/aws/*.py", "platform/*/resources/templates/*.py.txt")
    patterns += ("docs/getting-started/*.md", "docs/guides/*.md", "docs/examples/*/*.py")
    released = names_in(_IMPORT, RELEASED_IMPORTS)

    for pattern in patterns:
        texts = [file.read_text() for file in REPOSITORY.glob(pattern)]
        assert texts, pattern
        assert names_in(_IMPORT, "\n".join(texts)) - PUBLISHED == set(), pattern
    assert ("rucket_platform.topology", "Topology") in released
    assert released - PUBLISHED == set()


def test_the_exported_names_and_the_entry_points_are_published():
    project = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())["project"]
    targets = [*project["scripts"].values(), *project["entry-points"]["pytest11"].values()]

    exported = {name for module, name in PUBLISHED if module == "rucket_platform"}

    assert exported == set(rucket_platform.__all__)
    assert {target.partition(":")[::2] for target in targets} - PUBLISHED == set()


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
