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
from pulumi.runtime.mocks import MockCallArgs, MockResourceArgs, Mocks

from rucket_platform.components.deployment import Deployment, DeploymentArgs
from rucket_platform.provider.contents.copy_key import CopySecretKind
from rucket_platform.provider.guards.identity import IdentityKind
from rucket_platform.provider.guards.master_keys import MasterKeysKind
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.provider.properties import UNKNOWN
from rucket_platform.provider.regions.certificates import CertificatesKind
from rucket_platform.provider.regions.credentials import CredentialsKind
from rucket_platform.provider.regions.node import NodeKind
from rucket_platform.provider.regions.replication import ReplicationKind
from rucket_platform.provider.services.monitoring import MonitoringKind
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.substrates.helm_releases import HelmReleases
from tests.support.paths import REPOSITORY
from tests.support.pulumi_mocks import set_mocks
from tests.unit.platform.provider.fake_nodes import FakeSubstrate

INFRA = REPOSITORY / "infra"
NODES = NodeKind(FakeSubstrate())
GENERATING = {
    kind.token: kind
    for kind in (
        CertificatesKind(),
        CopySecretKind(),
        CredentialsKind(),
        ReplicationKind(NODES, HelmReleases()),
    )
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
        if args.typ == MasterKeysKind.token:
            return args.name, {**args.inputs, "keys": [{"version": 1, "master_key": "ab" * 32}]}
        if args.typ == "rucket:platform:Contents":
            items = {
                title: fields | _identity(f"{args.name}-{fields.get('user')}")
                for title, fields in args.inputs["items"].items()
            }
            return args.name, {**args.inputs, "items": items}
        addresses = {"endpoint": f"http://{args.name}", "metrics": f"http://{args.name}/metrics"}
        return args.name, {**args.inputs, **addresses}

    def call(self, args: MockCallArgs) -> dict[str, Any]:
        return args.args


def _identity(name):
    key = {"access_key_id": name, "secret_access_key": "secret"}
    return {**dict.fromkeys(("user_id", "canonical_id", "arn"), name), "access_keys": [key]}


def as_sent(value: Any) -> Any:
    """Inputs as the engine sends them: what a preview doesn't know is a text that says so."""
    if isinstance(value, dict):
        return {key: as_sent(item) for key, item in value.items()}
    if isinstance(value, list):
        return [as_sent(item) for item in value]
    return UNKNOWN if isinstance(value, Unknown) else value


class UnchangedStack(Engine):
    """Returns the outputs of the first run again in a preview, as Pulumi does without changes."""

    def __init__(self) -> None:
        super().__init__()
        self._recorded: dict[str, tuple[str, dict[str, Any]]] = {}

    def new_resource(self, args: MockResourceArgs) -> tuple[str, dict[str, Any]]:
        title = f"{args.typ.rpartition(':')[2]} {args.name}"
        if title not in self._recorded:
            resource_id, outputs = super().new_resource(args)
            if args.typ == IdentityKind.token:
                outputs |= {"deployment_id": "1", "state_id": "2", "former_parent_types": ""}
            if args.typ == MonitoringKind.token:
                outputs["prometheus"] = "http://127.0.0.1:9090"
            present = {key: value for key, value in outputs.items() if value is not None}
            self._recorded[title] = resource_id, present
        self.given[title] = as_sent(args.inputs)
        return self._recorded[title]


def main() -> None:
    """Deploys the stack that the first argument names, with the changes of the second.

    With `again` as the third argument, prints the inputs and outputs of `up` and of a preview.
    """
    stack_file = INFRA / f"Pulumi.{sys.argv[1]}.yaml"
    declared = yaml.safe_load(stack_file.read_text())["config"]["rucket:topology"]
    topology = read_topology(declared | json.loads(sys.argv[2]))
    with TemporaryDirectory() as directory:
        args = DeploymentArgs(topology, Path(directory), ("rucket",), "0.2.0-abc")
        if "again" in sys.argv[3:]:
            engine = UnchangedStack()
            result = [_run(engine, args, preview=preview) for preview in (False, True)]
        else:
            result, _ = _run(Engine(), args, preview=False)
    print(json.dumps(result, default=str))


def _run(engine: Engine, args: DeploymentArgs, *, preview: bool) -> tuple[Any, Any]:
    engine.given, outputs = {}, {}
    set_mocks(engine, preview=preview)

    def program() -> pulumi.Output[None]:
        exported = Deployment(sys.argv[1], args).stack_outputs
        return pulumi.Output.from_input(exported).apply(outputs.update)

    pulumi.runtime.test(program)()
    return engine.given, outputs


if __name__ == "__main__":
    main()
