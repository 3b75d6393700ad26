"""The pydantic models of the stack file, their messages, and the files generated from them."""

import dataclasses
import json
import re
import typing
from pathlib import Path

import pytest
import yaml
from pydantic import ValidationError

from docs.generators import stack_file_page
from rucket.model.objects.storage_classes import ARCHIVE_CLASSES, STORAGE_CLASSES
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file import stack_models
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.settings_file.stack_fields import field_changes
from rucket_platform.settings_file.stack_schema import SCHEMA_FILE, stack_schema
from rucket_platform.topology import BUCKET_SETTINGS
from tests.unit.platform.topologies import node, region, replicating, topology

# The stack files and manual examples of release 0.2.0, and what its reader returned for them.
RELEASED = json.loads(Path(__file__).with_name("released_stacks.json").read_text())
EXAMPLES = sorted((stack_file_page.ROOT / "infra").rglob("Pulumi.*.yaml"))


def without_new_fields(value, released):
    """Drop the fields that the release lacked, provided that they are empty or have no effect."""
    if isinstance(value, dict):
        return {
            key: without_new_fields(item, released.get(key))
            for key, item in value.items()
            if key in released or (value["canary"] if key == "canary_port" else item)
        }
    if isinstance(value, list | tuple):
        return [without_new_fields(*pair) for pair in zip(value, released, strict=True)]
    return value


@pytest.mark.parametrize("case", RELEASED)
def test_a_released_stack_file_reads_to_the_same_topology(case):
    read = dataclasses.asdict(read_topology(case["stack"]))

    assert without_new_fields(read, case["topology"]) == case["topology"]


def test_null_and_empty_values_mean_the_default():
    config = topology(tls={"names": ""}, monitoring=None, data=None, settings=None)

    assert read_topology(config) == read_topology(topology(tls={}))


@pytest.mark.parametrize(
    ("config", "message"),
    [
        (
            region(name=None, nmae="eu"),
            "regions[0].nmae: this is not a valid key (did you mean name?)",
        ),
        (topology(regoins=None), "regoins: this is not a valid key (did you mean regions?)"),
        (node(port="9000"), "nodes[0].port: the value must be a whole number, not '9000'"),
        (node(port=1.5), "nodes[0].port: the value must be a whole number, not 1.5"),
        (node(devices=None), "nodes[0].devices: the value must be a list, not null"),
        (node(devices="/mnt"), "nodes[0].devices: the value must be a list, not '/mnt'"),
        (node(devices=["/mnt"]), "nodes[0].devices[0]: the value must be a mapping, not '/mnt'"),
        (
            region(name=False),
            "name: the value must be a text string, not False. Put the value in quotes",
        ),
        (
            topology(settings={"storage": {"scrub": {}}}),
            'a single key of `settings`: "storage.scrub"',
        ),
        (
            node(settings={"cluster": {"copies": 2}}),
            "copies: this setting must be the same on all nodes",
        ),
        (node(settings={"storage.encryption": {"master_key": "k"}}), "the same on all nodes"),
    ],
)
def test_a_message_gives_the_path_the_value_and_the_remedy(config, message):
    with pytest.raises(TopologyError, match=re.escape(message)):
        read_topology(config)


@pytest.mark.parametrize(
    "config",
    [
        region(credentials={"access_key_id": "a", "secret_access_key": 27182818}),
        region(credentials="a:27182818"),
        topology(settings={"storage": {"encryption": {"master_key": "27182818"}}}),
        topology(tls={"certificate": "BEGIN\n27182818\n", "key": "BEGIN\n27182818\n"}),
    ],
)
def test_a_message_never_repeats_a_secret(config):
    with pytest.raises(TopologyError) as refused:
        read_topology(config)

    assert "27182818" not in str(refused.value)


def test_a_model_built_in_python_does_not_show_its_secret():
    with pytest.raises(ValidationError) as refused:
        stack_models.Credentials(secret_access_key="27182818")
    credentials = stack_models.Credentials(access_key_id="a", secret_access_key="27182818")

    assert "27182818" not in f"{refused.value} {credentials!r}"


def test_pem_text_may_have_a_byte_order_mark_and_crlf():
    pem = "\ufeff-----BEGIN X-----\r\n"

    assert read_topology(topology(tls={"certificate": pem, "key": pem})).tls.key == pem[1:-2] + "\n"


def test_the_walk_reaches_fields_in_lists_and_optional_sections():
    paths = set(field_changes())

    assert {"bind", "settings", "tls.key", "regions[].nodes[].devices[].path"} <= paths
    nested = {"notifications": "[].target", "rate_limits": ".read_bytes_per_s"}
    leaves = {name + nested.get(name, "") for name in BUCKET_SETTINGS}
    assert {f"regions[].buckets[].{name}" for name in leaves} <= paths
    assert not {"regions", "tls"} & paths


def test_devices_accept_the_storage_classes_of_the_server():
    (words,) = typing.get_args(stack_models.Device.model_fields["storage_classes"].annotation)

    assert set(typing.get_args(words)) == STORAGE_CLASSES | ARCHIVE_CLASSES


def test_the_schema_and_the_reference_page_are_current():
    for file, content in stack_file_page.generated().items():
        written = (stack_file_page.ROOT / file).read_text(encoding="utf-8")
        assert written == content, "run python -m docs.generators.stack_file_page"
    assert json.loads(SCHEMA_FILE.read_text(encoding="utf-8")) == stack_schema()


@pytest.mark.parametrize("file", EXAMPLES, ids=lambda file: file.name)
def test_an_example_stack_file_is_valid_and_refers_to_the_schema(file):
    text = file.read_text()
    reference = re.match(r"# yaml-language-server: \$schema=(\S+)", text)

    assert json.loads((file.parent / reference[1]).read_text(encoding="utf-8")) == stack_schema()
    assert read_topology(yaml.safe_load(text)["config"]["rucket:topology"]).regions


READ = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}
APP = {"name": "app", "policy": {"Statement": READ}}
GRANT = {"Statement": READ | {"Principal": {"CanonicalUser": "user/app"}}}


def app(**statement):
    return region(users=[APP | {"policy": {"Statement": READ | statement}}])


def test_a_users_policy_may_allow_listing_buckets_and_iam_actions():
    actions = ["s3:ListAllMyBuckets", "iam:GetUser"]

    (user,) = read_topology(app(Action=actions)).regions[0].users

    assert user.policy["Statement"]["Action"] == actions


@pytest.mark.parametrize(
    ("config", "message"),
    [
        (app(Principal="*"), "users[0].policy.Statement.Principal: this field is not allowed"),
        (app(Action="s3:GetObjekt"), "'s3:GetObjekt' is not a known action"),
        (app(Resource="photos"), "'photos' is not an ARN"),
        (
            region(users=[APP | {"policy": {}}]),
            "users[0].policy.Statement: the value must be a non-empty list",
        ),
        (region(users=[APP | {"access_keys": 3}]), "access_keys: the value must be at most 2"),
        (region(users=[APP | {"email": "a@b"}]), "email: this field cannot be set if the user has"),
        (region(users=[APP], buckets=[{"name": "photos", "policy": GRANT}]), "is an IAM user"),
        (replicating({"users": [APP, APP | {"name": "App"}]}), "'app' is declared twice"),
    ],
)
def test_an_invalid_user_with_a_policy_is_refused(config, message):
    with pytest.raises(TopologyError, match=re.escape(message)):
        read_topology(config)
