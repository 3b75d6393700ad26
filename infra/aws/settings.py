"""The `rucket:aws` object of the stack file: instances, disks and network access."""

from __future__ import annotations

import re
from collections.abc import Mapping
from ipaddress import IPv4Network

from pydantic import BaseModel, Field, ValidationError, field_validator

from rucket_platform.errors import TopologyError

_PUBLIC_KEY = re.compile(r"(ssh|ecdsa|sk)-[\w.@-]+ [A-Za-z0-9+/]+={0,2}( .*)?")
_PRINCIPAL = re.compile(r"arn:aws[a-z-]*:iam::\d{12}:(root|(user|role)/[\w+=,.@/-]+)")
_PRIVATE_NETWORKS = tuple(map(IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))
# AWS allows at most a /16, and a /19 still has a /24 for each zone letter.
_VPC_PREFIX_BITS = range(16, 20)


class Destination(BaseModel, extra="forbid", frozen=True):
    """An external service that the nodes connect to, such as Vault."""

    network: IPv4Network
    port: int = Field(ge=1, le=65535)


class RegionSettings(BaseModel, extra="forbid", frozen=True):
    """The settings that can differ between regions.

    Attributes:
        network: The address range of the region's VPC.
        instance_type: The region's default EC2 instance type.
        certificate: The ARN of a TLS certificate in the same AWS region.
    """

    network: IPv4Network | None = None
    instance_type: str | None = None
    certificate: str | None = None

    @field_validator("network")
    @classmethod
    def _check_network(cls, value: IPv4Network | None) -> IPv4Network | None:
        if value is not None and (
            value.prefixlen not in _VPC_PREFIX_BITS
            or not any(value.subnet_of(private) for private in _PRIVATE_NETWORKS)
        ):
            raise ValueError(
                f"{value} is not a private range with a size from /16 to /19. Use a value such as "
                "10.100.0.0/16"
            )
        return value


class AwsSettings(BaseModel, extra="forbid", frozen=True):
    """The AWS-specific settings that complement the topology.

    Attributes:
        ssh_public_key: The public key of the person or CI system that deploys.
        operators: The networks from which deployments are run.
        clients: The networks that may connect to the load balancer.
        monitoring: The private networks that may scrape metrics.
        outgoing: The external destinations that nodes may connect to.
        instance_type: The default EC2 instance type.
        instance_types: Instance type overrides by host name.
        disk_gib: The size of each disk.
        certificate: The ARN of a TLS certificate in AWS Certificate Manager.
        on_call: The ARNs of users and roles that may assume the role for restarting machines.
        cross_zone: Whether each zone of the load balancer also routes to nodes in other zones.
        dns_failover: Whether Route 53's health checkers may connect to the load balancers.
        regions: Overrides by the name of the Rucket region.
    """

    ssh_public_key: str
    operators: tuple[IPv4Network, ...] = Field(min_length=1)
    clients: tuple[IPv4Network, ...] = Field(min_length=1)
    monitoring: tuple[IPv4Network, ...] = ()
    outgoing: tuple[Destination, ...] = ()
    instance_type: str
    instance_types: Mapping[str, str] = Field(default_factory=dict)
    disk_gib: int = Field(ge=10)
    certificate: str | None = None
    on_call: tuple[str, ...] = ()
    cross_zone: bool = False
    dns_failover: bool = False
    regions: Mapping[str, RegionSettings] = Field(default_factory=dict)

    @field_validator("ssh_public_key")
    @classmethod
    def _check_public_key(cls, value: str) -> str:
        if not _PUBLIC_KEY.fullmatch(value):
            raise ValueError(
                "the value must be a public key, such as the content of ~/.ssh/id_ed25519.pub"
            )
        return value

    @field_validator("on_call")
    @classmethod
    def _check_principals(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        for principal in value:
            if not _PRINCIPAL.fullmatch(principal):
                raise ValueError(
                    f"{principal!r} is not the ARN of a user or role. Use a value such as "
                    "arn:aws:iam::123456789012:role/operators"
                )
        return value


def read_settings(config: object) -> AwsSettings:
    """Parse and validate the `rucket:aws` object.

    Raises:
        TopologyError: A setting is invalid. The error names the first invalid key.
    """
    try:
        return AwsSettings.model_validate(config)
    except ValidationError as error:
        first = error.errors()[0]
        path = ".".join(map(str, ("rucket:aws", *first["loc"])))
        raise TopologyError(path, first["msg"].removeprefix("Value error, ")) from None
