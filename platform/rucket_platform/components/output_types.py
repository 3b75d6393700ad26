"""The shape of a stack's outputs, which is the same in programs and in `rucketctl outputs`."""

from typing import NotRequired, TypedDict


class DeployedKey(TypedDict):
    """An access key."""

    access_key_id: str
    secret_access_key: str


class DeployedUser(TypedDict):
    """A declared user. Its `access_keys` are ordered from oldest to newest."""

    canonical_id: str
    access_keys: list[DeployedKey]


class DeployedPods(TypedDict):
    """The location of a region in Kubernetes."""

    namespace: str
    context: NotRequired[str]


class DeployedRegion(DeployedKey):
    """A region and its root key. `roles` maps each role's name to its ARN."""

    endpoints: list[str]
    metrics: list[str]
    s3_region: str
    consoles: NotRequired[list[str]]
    authority: NotRequired[str]
    users: NotRequired[dict[str, DeployedUser]]
    roles: NotRequired[dict[str, str]]
    kubernetes: NotRequired[DeployedPods]


class StackOutputs(TypedDict):
    """All outputs of a stack. Only `rucketctl outputs` has `authority_file`."""

    regions: dict[str, DeployedRegion]
    replicates: NotRequired[bool]
    endpoint: NotRequired[str]
    preferred_region: NotRequired[str]
    endpoint_has_public_certificate: NotRequired[bool]
    monitoring: NotRequired[dict[str, str]]
    needs_saved_secrets: NotRequired[bool]
    authority_file: NotRequired[str]
