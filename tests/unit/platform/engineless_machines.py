"""Prints what the provider is told of a region whose machines the same program makes.

`preview` as an argument: their addresses aren't known yet. `guarded`: the region has
`server.admin_networks`, and an endpoint. A process of its own, as `engineless_deployment`.
"""

import json
import sys
from pathlib import Path
from typing import Any

import pulumi
from pulumi.runtime.mocks import MockResourceArgs

from rucket_platform.components.deployment import Deployment, DeploymentArgs
from rucket_platform.components.host_address import HostAddress
from rucket_platform.settings_file.stack_config import read_topology
from tests.support.pulumi_mocks import set_mocks
from tests.unit.platform.engineless_deployment import Engine, as_sent

NAMES = ("a", "b", "c")
HOST_KEY = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIEEI"
GUARDED = {
    "endpoint": {"port": 443, "hosts": ["b"]},
    "settings": {"server": {"admin_networks": ["10.0.0.0/8"]}},
}


class Machine(pulumi.CustomResource):
    """Of any cloud."""

    address: pulumi.Output[str]
    private_address: pulumi.Output[str]
    balancer: pulumi.Output[str]

    def __init__(self, name: str) -> None:
        computed = dict.fromkeys(("address", "private_address", "balancer"))
        super().__init__("cloud:index:Machine", name, computed)


class Cloud(Engine):
    """Gives machines their addresses once they are really made."""

    def new_resource(self, args: MockResourceArgs) -> tuple[str, dict[str, Any]]:
        if args.typ != "cloud:index:Machine":
            return super().new_resource(args)
        number = NAMES.index(args.name) + 1
        made = {
            "address": f"192.0.2.{number}",
            "private_address": f"10.0.0.{number}",
            "balancer": "lb.example.com",
        }
        return args.name, {} if pulumi.runtime.is_dry_run() else made


def program() -> None:
    """As somebody writes it who has machines made."""
    machines = {name: Machine(name) for name in NAMES}
    topology = read_topology(
        {
            **(GUARDED if "guarded" in sys.argv[1:] else {}),
            "substrate": "hosts",
            "tls": {"names": ["s3.example.com"]},
            "monitoring": {"host": "a"},
            "hosts": [{"name": name, "location": f"zone={name}"} for name in NAMES],
            "regions": [
                {"name": "eu", "nodes": [{"name": f"eu-{name}", "host": name} for name in NAMES]}
            ],
        }
    )
    addresses = {
        name: HostAddress(machine.address, machine.private_address, HOST_KEY)
        for name, machine in machines.items()
    }
    names = [machines["a"].balancer]
    args = DeploymentArgs(topology, Path("/"), (), "0.2.0-abc", addresses, names)
    Deployment("cloud", args)


def main() -> None:
    """Deploys the region, or previews that."""
    engine = Cloud()
    set_mocks(engine, preview="preview" in sys.argv[1:])
    said: list[str] = []
    pulumi.log.info = lambda message, *_args, **_options: said.append(message)
    pulumi.runtime.test(program)()
    print(json.dumps(as_sent({"given": engine.given, "said": said})))


if __name__ == "__main__":
    main()
