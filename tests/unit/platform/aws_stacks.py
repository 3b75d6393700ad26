"""Stack files for `infra/aws`, and a function that runs the program against mocks."""

import json
from pathlib import Path

import yaml

from tests.support.paths import REPOSITORY
from tests.unit.platform.forked_programs import run_engineless

OPERATOR, CLIENTS = "203.0.113.7/32", "198.51.100.0/24"
SETTINGS = {
    "ssh_public_key": "ssh-ed25519 AAAA me@example.com",
    "operators": [OPERATOR],
    "clients": [CLIENTS],
}
# The template of release 0.3.0 (`config`), and the cloud `resources` and `exports` that the program
# of that release declared after the changes in `settings` and `topology`.
RELEASED = json.loads(Path(__file__).with_name("aws_released_stack.json").read_text())


def template():
    return yaml.safe_load((REPOSITORY / "infra/aws/Pulumi.aws.yaml").read_text())["config"]


def stack_config(config, settings=None, /, **topology):
    """Fill in the required settings of a template, and apply the changes."""
    return config | {
        "rucket:aws": config["rucket:aws"] | SETTINGS | (settings or {}),
        "rucket:topology": config["rucket:topology"] | topology,
    }


def run_program(config, **scenario):
    """Return the report of `engineless_aws`, whose docstring describes the scenario."""
    return run_engineless("aws", json.dumps({"config": config, **scenario}))
