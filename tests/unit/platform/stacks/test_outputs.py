"""What people and programs are told of a region that several nodes serve."""

import json
import re

import pytest

from rucket_platform.components import output_types
from rucket_platform.errors import StackError
from rucket_platform.provider.schema.component_schema import component_types
from rucket_platform.stacks.example_commands import deployment_lines, example_lines, region_lines
from rucket_platform.stacks.outputs import as_json, read_outputs
from rucket_platform.targets.stack import target_of
from tests.support.paths import REPOSITORY
from tests.unit.platform.stacks.sample_outputs import ENDPOINTS, OUTPUTS

ALONE = read_outputs({"regions": {"home": OUTPUTS}})
(HOME,) = ALONE.regions


def test_programs_find_all_nodes_where_they_found_one() -> None:
    """The keys are those of a region of one node."""
    assert as_json({"regions": {"home": OUTPUTS}}, show_secrets=True) == {
        "regions": {"home": OUTPUTS}
    }


def test_regions_that_replicate_are_one_deployment() -> None:
    """People and programs are told so, and where the one endpoint is."""
    endpoint = {"endpoint": "http://127.0.0.1:9008", "preferred_region": "us"}
    outputs = {"replicates": True, **endpoint}
    regions = {"eu": OUTPUTS, "us": OUTPUTS}
    deployment = read_outputs({**outputs, "regions": regions})

    together, one_endpoint = deployment_lines(deployment)

    assert as_json({**outputs, "regions": regions}, show_secrets=True) == {
        **outputs,
        "regions": regions,
    }
    assert together.startswith("regions eu and us replicate to each other")
    assert one_endpoint.endswith("http://127.0.0.1:9008")
    assert deployment_lines(ALONE) == []


def test_regions_that_replicate_have_the_users_of_all() -> None:
    """Whichever region declares one."""
    keys = [{"access_key_id": "id", "secret_access_key": "hush"}]
    regions = {"eu": {**OUTPUTS, "users": {"alice": {"access_keys": keys}}}, "us": OUTPUTS}

    together = read_outputs({"replicates": True, "regions": regions})
    apart = read_outputs({"regions": regions})

    assert together.find_user(together.regions[1], "alice").access_keys == (("id", "hush"),)
    with pytest.raises(StackError, match="us has no declared user alice"):
        apart.find_user(apart.regions[1], "alice")


def test_people_see_every_node() -> None:
    """One line each; what can be pasted goes by the first."""
    title, *others = "\n".join(region_lines(HOME, "cluster")).splitlines()

    assert title == f"home: {ENDPOINTS[0]}   metrics http://127.0.0.1:9051/metrics"
    assert [line.split()[0] for line in others[:2]] == ENDPOINTS[1:]
    assert len(others) == 2


def test_the_examples_use_one_region_that_stores_no_backups():
    vault = {**OUTPUTS, "users": {"rucket-backup-eu": {"access_keys": []}}}
    deployment = read_outputs({"regions": {"vault": vault, "eu": OUTPUTS, "us": OUTPUTS}})

    text = "\n".join(example_lines(deployment, "prod"))

    assert f"aws --endpoint-url {ENDPOINTS[0]} s3 mb s3://hello-eu" in text
    assert "vault" not in text
    assert "hello-us" not in text


def test_up_does_not_claim_that_regions_with_a_broken_link_replicate():
    deployment = read_outputs({"replicates": True, "regions": {"eu": OUTPUTS, "us": OUTPUTS}})

    lines = deployment_lines(deployment, ["region us does not respond"])

    assert lines == ["warning: region us does not respond"]


def test_kits_are_offered_all_nodes() -> None:
    """The first is the one that is used where one is enough."""
    target = target_of("cluster", ALONE)

    assert target.endpoints == tuple(ENDPOINTS)
    assert target.endpoint == target.connection().endpoint == ENDPOINTS[0]


def test_kits_are_led_to_any_of_several_regions_unless_one_is_named() -> None:
    """By the one endpoint where there is one; the users are those of all."""
    keys = [{"access_key_id": "id", "secret_access_key": "hush"}]
    regions = {"eu": OUTPUTS, "us": {**OUTPUTS, "users": {"alice": {"access_keys": keys}}}}
    endpoint = "http://127.0.0.1:9008"
    together = read_outputs({"replicates": True, "endpoint": endpoint, "regions": regions})
    without = read_outputs({"replicates": True, "regions": regions})

    assert target_of("local", together).endpoints == (endpoint,)
    assert target_of("local", without).name == "local/eu"
    for name in ("eu", "us"):
        named = target_of("local", together, name)
        assert (named.name, named.endpoints) == (f"local/{name}", tuple(ENDPOINTS))
        assert [account.name for account in named.accounts] == ["root", "alice"]


def test_kits_ask_which_of_several_independent_regions_is_meant() -> None:
    """Any of them would be a guess."""
    apart = read_outputs({"regions": {"eu": OUTPUTS, "us": OUTPUTS}})

    with pytest.raises(StackError, match="several regions: eu, us"):
        target_of("local", apart)


def test_the_command_prints_the_shape_of_programs_and_masks_every_secret():
    keys = [{"access_key_id": "id", "secret_access_key": "hush"}]
    users = {
        name: {"canonical_id": "c", "access_keys": keys} for name in ("a", "secret_access_key")
    }
    outputs = {"regions": {"eu": {**OUTPUTS, "users": users, "roles": {"ci": "arn"}}}}
    exported = {**outputs, "database_password": "hush"}

    masked = json.dumps(as_json(exported, show_secrets=False))

    assert as_json(exported, show_secrets=True) == outputs
    assert masked == json.dumps(outputs).replace("hush", "********")


@pytest.mark.parametrize(
    "name", ["StackOutputs", "DeployedRegion", "DeployedUser", "DeployedKey", "DeployedPods"]
)
def test_the_types_the_reference_and_the_providers_schema_have_the_same_fields(name):
    fields = getattr(output_types, name).__annotations__.keys()
    page = (REPOSITORY / "docs/reference/stack-outputs.md").read_text()
    section = page.partition(f"## `{name}`")[2].partition("## ")[0]

    assert set(re.findall(r"^\| `(\w+)`", section, re.MULTILINE)) == fields
    if name != "StackOutputs":
        assert component_types()[f"rucket:topology:{name}"]["properties"].keys() == fields
