"""Runs `infra/aws` against Pulumi's mocks, and prints what it declares. Nothing contacts AWS.

The argument is a JSON object with these fields:

- `config`: the configuration in the stack file.
- `instances`: the type, state and optional tags of the existing instances, by host name.
- `other_instances`: the instances that are not in the stack. Each has its `region` and its
  values for EC2's filters, such as `instance-type`.
- `vcpu_quotas`: the quota by AWS region, or null if it may not be read. The default is ample.
- `offerings`: the zones that offer an instance type, or null if they may not be read. By default,
  all zones offer every type.
- `unsafe_hosts`: the hosts whose nodes fail `ok-to-stop`.
- `recorded`: the `type` and the `outputs` of the resources in the stack's state, by URN.
- `preview`: whether the run is a preview.

The providers' SDKs are replaced by modules that check all arguments against `aws_schema.json`. Set
`RUCKET_TEST_AWS_SDK=1` to use the installed SDKs instead.
"""

import json
import os
import re
import runpy
import sys
from fnmatch import fnmatch
from ipaddress import IPv4Network
from types import ModuleType, SimpleNamespace

import pulumi
from pulumi.runtime.mocks import MockMonitor

from rucket_platform.errors import SubstrateError
from rucket_platform.hosts.machine_restart import MachineRestart
from tests.support.pulumi_mocks import set_mocks
from tests.unit.platform import aws_schema
from tests.unit.platform.engineless_deployment import INFRA, Engine

SCHEMA = json.loads(aws_schema.FILE.read_text())
_HOST_KEY = {
    "private_key_openssh": "-----BEGIN OPENSSH PRIVATE KEY-----\n",
    "public_key_openssh": "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIEEI\n",
}
_IMAGES = {"debian-12-backports-arm64-2": "ami-backports", "debian-12-arm64-1": "ami-1"}
_VCPUS = {"xlarge": 4, "2xlarge": 8}
_XEN_FAMILIES = {"t2", "m3", "m4", "c3", "c4", "r3", "r4", "i2", "i3", "d2", "h1", "x1"}


class Cloud(Engine):
    """Creates every resource immediately, and responds to lookups."""

    def __init__(self, scenario):
        super().__init__()
        self._hosts = [host["name"] for host in scenario["config"]["rucket:topology"]["hosts"]]
        self._instances = scenario.get("instances", {})
        self._quotas = scenario.get("vcpu_quotas", {})
        self._offerings = scenario.get("offerings", {})
        self._zones = {_zone(host) for host in scenario["config"]["rucket:topology"]["hosts"]}
        self._default_region = scenario["config"].get("aws:region")
        self._recorded = scenario.get("recorded", {})
        self._filter_values = _filter_values(scenario)
        self.types, self.outputs, self.events = {}, {}, []

    def new_resource(self, args):
        if not args.typ.startswith(("aws:", "tls:")):
            if args.typ.endswith(":HostCheck"):
                self.events.append("deploy")
            resource_id, outputs = super().new_resource(args)
            if args.typ.endswith(":HostNode"):
                host = outputs["hosts"][outputs["node"]]
                outputs["metrics"] = f"http://{host['private_address']}:9001/metrics"
            return resource_id, outputs
        kind, inputs = args.typ.rpartition(":")[2], _snake_case(args.inputs)
        title, resource_id = f"{kind} {args.name}", f"{kind}-{args.name}"
        assert title not in self.given, f"{title} is declared twice"
        self.given[title], self.types[title] = inputs, kind
        self.outputs[title] = {
            "arn": f"arn:{resource_id}",
            **self._outputs(kind, args.name, inputs),
        }
        if kind == "Instance":
            self.events.append(f"apply {args.name}")
        return resource_id, {**args.inputs, **self.outputs[title]}

    def _outputs(self, kind, name, inputs):
        match kind:
            case "Eip":
                return {"public_ip": f"192.0.2.{self._hosts.index(name) + 1}"}
            case "NetworkInterface":
                subnet = self.given[inputs["subnet_id"].replace("-", " ", 1)]
                block = IPv4Network(subnet["cidr_block"])
                return {"private_ip": str(block[7 + self._hosts.index(name)])}
            case "LoadBalancer":
                return {"dns_name": f"{name}.elb.example.com"}
            case "PrivateKey":
                return _HOST_KEY
        return {}

    def call(self, args):
        if args.token.startswith("pulumi:pulumi:readStack"):
            return {"outputs": self._recorded}
        name = _snake_key(args.token.rpartition(":")[2])
        try:
            result = self.look_up(name, _snake_case(args.args))
        except PermissionError as error:
            return {}, [("", str(error))]
        return {re.sub("_(.)", lambda m: m[1].upper(), key): result[key] for key in result}

    def look_up(self, name, arguments):
        filters = {each["name"]: each["values"] for each in arguments.get("filters", ())}
        region = arguments.get("region") or self._default_region
        match name:
            case "get_instance_type":
                family, size = arguments["instance_type"].split(".")
                is_arm = re.match(r"\w\dg", family)
                return {
                    "supported_architectures": ["arm64" if is_arm else "x86_64"],
                    "default_vcpus": _VCPUS.get(size, 2),
                    "hypervisor": "xen" if family in _XEN_FAMILIES else "nitro",
                }
            case "get_instance_type_offerings":
                assert arguments["location_type"] == "availability-zone"
                (instance_type,) = filters["instance-type"]
                if (zones := self._offerings.get(instance_type, self._zones)) is None:
                    raise PermissionError("UnauthorizedOperation")
                return {"locations": [zone for zone in zones if zone.startswith(region or "")]}
            case "get_service_quota":
                assert (arguments["service_code"], arguments["quota_code"]) == ("ec2", "L-1216C47A")
                if (quota := self._quotas.get(region, 1000)) is None:
                    raise PermissionError("AccessDeniedException")
                return {"value": float(quota)}
            case "get_managed_prefix_list":
                assert arguments["name"] == f"com.amazonaws.{region}.route53-healthchecks"
                return {"id": f"pl-route53-{region}"}
            case "get_ami":
                image = next(x for x in _IMAGES if any(fnmatch(x, y) for y in filters["name"]))
                suffix = f"-{arguments['region']}" if arguments.get("region") else ""
                return {"id": _IMAGES[image] + suffix}
            case "get_instances":
                filters |= {"region": [region], "state": arguments["instance_state_names"]}
                return {
                    "ids": [
                        instance_id
                        for instance_id, values in self._filter_values.items()
                        if all(values.get(key) in wanted for key, wanted in filters.items())
                    ]
                }
        values = self._filter_values[arguments["instance_id"]]
        assert values["region"] == region
        return {
            "instance_type": values["instance-type"],
            "instance_state": values["state"],
            "tags": dict(*self._instances.get(arguments["instance_id"], ())[2:]),
        }


def _zone(host):
    return host.get("location", "").partition("zone=")[2].partition(",")[0]


def _filter_values(scenario):
    """Return the values that EC2's filters compare, by instance ID."""
    hosts = {host["name"]: host for host in scenario["config"]["rucket:topology"]["hosts"]}
    instances = {
        name: {
            "region": re.search(r"zone=([a-z-]+\d+)", hosts[name]["location"])[1],
            "availability-zone": _zone(hosts[name]),
            "instance-type": instance_type,
            "state": state,
            "tag:Name": name,
            "network-interface.network-interface-id": f"NetworkInterface-{name}",
        }
        for name, (instance_type, state, *_) in scenario.get("instances", {}).items()
    }
    instances |= {f"i-{n}": one for n, one in enumerate(scenario.get("other_instances", ()))}
    return {key: {"state": "running", "tenancy": "default"} | one for key, one in instances.items()}


def _snake_key(key):
    return re.sub("(?<=[a-z])[A-Z]", lambda letter: f"_{letter[0].lower()}", key)


def _snake_case(value):
    if isinstance(value, dict):
        return {_snake_key(key): _snake_case(item) for key, item in value.items()}
    return [_snake_case(item) for item in value] if isinstance(value, list) else value


class Package(ModuleType):
    """Replaces a module of a provider's SDK."""

    def __init__(self, name, cloud):
        super().__init__(name)
        self._cloud = cloud

    def __getattr__(self, name):
        if name not in SCHEMA:
            raise AttributeError(f"{name} is not in {aws_schema.FILE.name}")
        return self._function(name) if name.startswith("get_") else self._resource(name)

    def _function(self, name):
        def respond(arguments):
            aws_schema.check_arguments(name, arguments, SCHEMA[name])
            return SimpleNamespace(**self._cloud.look_up(name.removesuffix("_output"), arguments))

        if name.endswith("_output"):
            return lambda **arguments: pulumi.Output.from_input(arguments).apply(respond)
        return lambda **arguments: respond(arguments)

    def _resource(self, kind):
        token = f"{self.__name__}:{kind}:{kind}"

        class Resource(pulumi.CustomResource):
            def __init__(self, name, opts=None, **properties):
                aws_schema.check_arguments(kind, properties, SCHEMA[kind])
                computed = dict.fromkeys(SCHEMA[kind]["outputs"])
                super().__init__(token, name, computed | properties, opts)

        return Resource


class Monitor(MockMonitor):
    """Records the options of each resource."""

    def __init__(self, engine):
        super().__init__(engine)
        self.report = {"protected": [], "awaited": {}, "dependencies": {}, "ignored": {}}

    def RegisterResource(self, request):  # noqa: N802 -- Pulumi's name for it
        title = f"{request.type.rpartition(':')[2]} {request.name}"
        self.report["awaited"][title] = [urn.rpartition("::")[2] for urn in request.dependencies]
        self.report["dependencies"][title] = [
            "{} {}".format(urn.split("::")[-2].rpartition(":")[2], urn.rpartition("::")[2])
            for urn in request.dependencies
        ]
        self.report["ignored"][title] = list(request.ignoreChanges)
        if request.protect:
            self.report["protected"].append(title)
        return super().RegisterResource(request)


def _replace_ssh(cloud, unsafe_hosts):
    def begin(_stack, topology, host):
        cloud.events.append(f"ok-to-stop {host} at {topology.host_named(host).address}")
        if host in unsafe_hosts:
            raise SubstrateError(f"host {host} was not restarted")
        return SimpleNamespace(wait_until_back=lambda: cloud.events.append(f"ready {host}"))

    MachineRestart.begin = begin


def main():
    scenario = json.loads(sys.argv[1])
    cloud, exports, error = Cloud(scenario), {}, None
    if not os.environ.get("RUCKET_TEST_AWS_SDK"):
        aws = ModuleType("aws")
        for name in ("ec2", "ebs", "iam", "kms", "lb", "servicequotas", "vpc"):
            setattr(aws, name, Package("aws", cloud))
        sys.modules |= {"pulumi_aws": aws, "pulumi_tls": Package("tls", cloud)}
    _replace_ssh(cloud, scenario.get("unsafe_hosts", ()))
    monitor = Monitor(cloud)
    set_mocks(cloud, monitor=monitor, preview=scenario.get("preview", False))
    pulumi.runtime.set_all_config(
        {
            name: value if isinstance(value, str) else json.dumps(value)
            for name, value in scenario["config"].items()
        }
    )
    pulumi.export = lambda name, value: pulumi.Output.from_input(value).apply(
        lambda known: exports.update({name: known})
    )
    warnings = []
    pulumi.log.warn = lambda message, *_: warnings.append(message)
    try:
        # Pulumi would treat the returned globals as an input.
        pulumi.runtime.test(
            lambda: runpy.run_path(str(INFRA / "aws"), run_name="__main__") and None
        )()
    except pulumi.RunError as refusal:
        error = str(refusal)
    recorded = {key: getattr(cloud, key) for key in ("given", "types", "outputs", "events")}
    outcome = {"exports": exports, "error": error, "warnings": warnings}
    print(json.dumps({**recorded, **monitor.report, **outcome}, default=str))


if __name__ == "__main__":
    main()
