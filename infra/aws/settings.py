"""The `rucket:aws` object of the stack file: machines, disks, and who may reach them."""

from __future__ import annotations

import re
from collections.abc import Mapping
from ipaddress import IPv4Network

from pydantic import BaseModel, Field, ValidationError, field_validator

from rucket_platform.errors import TopologyError

_PUBLIC_KEY = re.compile(r"(ssh|ecdsa|sk)-[\w.@-]+ [A-Za-z0-9+/]+={0,2}( .*)?")
_PRINCIPAL = re.compile(r"arn:aws[a-z-]*:iam::\d{12}:(root|(user|role)/[\w+=,.@/-]+)")


class Destination(BaseModel, extra="forbid", frozen=True):
    """Something outside that nodes talk to, such as Vault."""

    network: IPv4Network
    port: int = Field(ge=1, le=65535)


class AwsSettings(BaseModel, extra="forbid", frozen=True):
    """What the topology doesn't say.

    Attributes:
        ssh_public_key: Of the person or CI that deploys.
        operators: From where they do.
        clients: From where the load balancer is reached.
        monitoring: From where metrics are read, by private addresses.
        outgoing: What nodes may reach besides each other.
        instance_type: Of all machines but those in `instance_types`.
        instance_types: By the names of their hosts.
        disk_gib: The size of each node's disk.
        certificate: The ARN of one in AWS Certificate Manager, for TLS.
        on_call: The ARNs of users and roles that may assume the role for restarting machines.
        cross_zone: Whether each zone of the load balancer also routes to nodes in other zones.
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

    @field_validator("ssh_public_key")
    @classmethod
    def _check_public_key(cls, value: str) -> str:
        if not _PUBLIC_KEY.fullmatch(value):
            raise ValueError("must be a public key, as ~/.ssh/id_ed25519.pub has one")
        return value

    @field_validator("on_call")
    @classmethod
    def _check_principals(cls, value: tuple[str, ...]) -> tuple[str, ...]:
        for principal in value:
            if not _PRINCIPAL.fullmatch(principal):
                raise ValueError(
                    f"{principal!r} is no ARN of a user or role, such as "
                    "arn:aws:iam::123456789012:role/operators"
                )
        return value


def read_settings(config: object) -> AwsSettings:
    """Read the object.

    Raises:
        TopologyError: Naming the first key that is wrong.
    """
    try:
        return AwsSettings.model_validate(config)
    except ValidationError as error:
        first = error.errors()[0]
        path = ".".join(map(str, ("rucket:aws", *first["loc"])))
        raise TopologyError(path, first["msg"].removeprefix("Value error, ")) from None
