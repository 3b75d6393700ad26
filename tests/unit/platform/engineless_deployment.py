"""Prints what the provider is told of a stack, without an engine between them.

A process of its own: Pulumi keeps event loops for itself, and wants to find one.
"""

import json
import sys
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pulumi
import yaml
from pulumi.output import Unknown
from pulumi.runtime.mocks import MockCallArgs, MockResourceArgs, Mocks, set_mocks

from rucket_platform.components.deployment import Deployment, DeploymentArgs
from rucket_platform.provider.certificates import CertificatesKind
from rucket_platform.provider.credentials import CredentialsKind
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.provider.node import NodeKind
from rucket_platform.provider.properties import UNKNOWN
from rucket_platform.provider.replication import ReplicationKind
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.substrates.helm_releases import HelmReleases
from tests.support.paths import REPOSITORY
from tests.unit.platform.provider.fake_nodes import FakeSubstrate

INFRA = REPOSITORY / "infra"
NODES = NodeKind(FakeSubstrate())
GENERATING = {
    kind.token: kind
    for kind in (CertificatesKind(), CredentialsKind(), ReplicationKind(NODES, HelmReleases()))
}


class Engine(Mocks):
    """Runs nothing but what makes secrets; remembers what each resource was given."""

    def __init__(self) -> None:
        self.given: dict[str, dict[str, Any]] = {}

    def new_resource(self, args: MockResourceArgs) -> tuple[str, dict[str, Any]]:
        self.given[f"{args.typ.rpartition(':')[2]} {args.name}"] = args.inputs
        if args.typ in GENERATING:
            kind = GENERATING[args.typ]
            if pulumi.runtime.is_dry_run():
                return args.name, kind.preview({}, as_sent(args.inputs))
            return kind.create(args.inputs)
        if args.typ == HostSecretsKind.token:
            # Hosts, which might have some already, aren't there.
            made = dict.fromkeys(("access_key_id", "secret_access_key", "secret"), "0" * 64)
            return args.name, {**args.inputs, **made, "sealing_key": None}
        addresses = {"endpoint": f"http://{args.name}", "metrics": f"http://{args.name}/metrics"}
        return args.name, {**args.inputs, **addresses}

    def call(self, args: MockCallArgs) -> dict[str, Any]:
        return args.args


def as_sent(value: Any) -> Any:
    """Inputs as the engine sends them: what a preview doesn't know is a text that says so."""
    if isinstance(value, dict):
        return {key: as_sent(item) for key, item in value.items()}
    if isinstance(value, list):
        return [as_sent(item) for item in value]
    return UNKNOWN if isinstance(value, Unknown) else value


def main() -> None:
    """Deploys the stack that the first argument names, with the changes of the second."""
    engine = Engine()
    set_mocks(engine)
    stack_file = INFRA / f"Pulumi.{sys.argv[1]}.yaml"
    declared = yaml.safe_load(stack_file.read_text())["config"]["rucket:topology"]
    topology = read_topology(declared | json.loads(sys.argv[2]))
    with TemporaryDirectory() as directory:
        args = DeploymentArgs(topology, Path(directory), ("rucket",), "0.2.0-abc")
        pulumi.runtime.test(lambda: Deployment(sys.argv[1], args))()
    print(json.dumps(engine.given, default=str))


if __name__ == "__main__":
    main()
