"""Prints what `infra/aws` makes of a stack file, without an engine or a cloud between them.

Its packages are large, and stood for here: where they are installed, `mypy infra/aws` judges the
arguments. A process of its own, as `engineless_deployment`.
"""

import json
import runpy
import sys
from fnmatch import fnmatch
from types import ModuleType, SimpleNamespace
from typing import Any

import pulumi
import yaml
from pulumi.runtime.mocks import MockMonitor, MockResourceArgs, set_mocks

from tests.unit.platform.engineless_deployment import INFRA, Engine

# What resources say of themselves, besides their ids.
OUTPUTS = {
    "Eip": {"public_ip": "192.0.2.1"},
    "NetworkInterface": {"private_ip": "10.20.0.7"},
    "Key": {"arn": "arn:aws:kms:key/1"},
    "Instance": {"arn": "arn:aws:instance"},
    "Role": {"arn": "arn:aws:role"},
    "TargetGroup": {"arn": "arn:aws:targetgroup"},
    "LoadBalancer": {"arn": "arn:aws:loadbalancer", "dns_name": "rucket.elb.example.com"},
    "PrivateKey": {
        "private_key_openssh": "-----BEGIN OPENSSH PRIVATE KEY-----\n",
        "public_key_openssh": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIEEI\n",
    },
}


class Cloud(Engine):
    """Makes everything at once."""

    def new_resource(self, args: MockResourceArgs) -> tuple[str, dict[str, Any]]:
        kind = args.typ.rpartition(":")[2]
        if not args.typ.startswith(("aws:", "tls:")):
            return super().new_resource(args)
        self.given[f"{kind} {args.name}"] = args.inputs
        return f"{kind}-{args.name}", {**args.inputs, **OUTPUTS.get(kind, {})}


class Package(ModuleType):
    """Has each resource that it is asked for."""

    def __getattr__(self, kind: str) -> Any:
        if kind.startswith("_"):
            raise AttributeError(kind)

        class Resource(pulumi.CustomResource):
            def __init__(
                self, name: str, opts: pulumi.ResourceOptions | None = None, **properties: Any
            ) -> None:
                computed = dict.fromkeys(OUTPUTS.get(kind, {}))
                token = f"{package}:{kind}:{kind}"
                super().__init__(token, name, {**properties, **computed}, opts)

        package = self.__name__
        return Resource


class Monitor(MockMonitor):
    """Remembers what may not be deleted, and what waits for what."""

    def __init__(self, engine: Engine) -> None:
        super().__init__(engine)
        self.protected: list[str] = []
        self.awaited: dict[str, list[str]] = {}
        self.dependencies: dict[str, list[str]] = {}

    def RegisterResource(self, request: Any) -> Any:  # noqa: N802 -- Pulumi's name for it
        title = f"{request.type.rpartition(':')[2]} {request.name}"
        self.awaited[title] = [urn.rpartition("::")[2] for urn in request.dependencies]
        self.dependencies[title] = [
            "{} {}".format(urn.split("::")[-2].rpartition(":")[2], urn.rpartition("::")[2])
            for urn in request.dependencies
        ]
        if request.protect:
            self.protected.append(title)
        return super().RegisterResource(request)


def _find_image(filters, **_):
    (patterns,) = [each["values"] for each in filters if each["name"] == "name"]
    newest_first = {"debian-12-backports-arm64-2": "ami-backports", "debian-12-arm64-1": "ami-1"}
    name = next(name for name in newest_first if any(fnmatch(name, each) for each in patterns))
    return SimpleNamespace(id=newest_first[name])


def main() -> None:
    """Deploys the stack of the repository, with changes that the argument has as JSON."""
    config = yaml.safe_load((INFRA / "aws" / "Pulumi.aws.yaml").read_text())["config"]
    for name, changes in json.loads(sys.argv[1]).items():
        config[f"rucket:{name}"] |= changes
    aws = Package("aws")
    for name in ("ec2", "ebs", "iam", "kms", "lb", "vpc"):
        setattr(aws, name, Package("aws"))
    aws.ec2.get_instance_type = lambda **_: SimpleNamespace(supported_architectures=["arm64"])
    aws.ec2.get_ami = _find_image
    sys.modules |= {"pulumi_aws": aws, "pulumi_tls": Package("tls")}
    engine, exports = Cloud(), {}
    monitor = Monitor(engine)
    set_mocks(engine, monitor=monitor)
    pulumi.runtime.set_all_config({name: json.dumps(value) for name, value in config.items()})
    pulumi.export = lambda name, value: pulumi.Output.from_input(value).apply(
        lambda known: exports.update({name: known})
    )
    pulumi.runtime.test(lambda: runpy.run_path(str(INFRA / "aws"), run_name="__main__"))()
    said = {"protected": monitor.protected, "awaited": monitor.awaited}
    said["dependencies"] = monitor.dependencies
    print(json.dumps({"given": engine.given, "exports": exports, **said}))


if __name__ == "__main__":
    main()
