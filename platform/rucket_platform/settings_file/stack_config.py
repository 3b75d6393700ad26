"""Converts the `rucket:topology` object of a Pulumi stack file to a validated topology.

docs/reference/stack-file.md describes the fields. This module applies the defaults that depend on
other fields, merges settings, and reads the PEM files that `tls` refers to.
"""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING, Any

from pydantic import ValidationError

from rucket_platform.errors import TopologyError, UnreadableFile
from rucket_platform.settings_file import stack_models as declared
from rucket_platform.settings_file.backup_section import read_backup
from rucket_platform.settings_file.bucket_routing import read_routing
from rucket_platform.settings_file.bucket_settings import read_admin_settings, read_bucket_settings
from rucket_platform.settings_file.conversion import converted
from rucket_platform.settings_file.policy_document import read_policy, read_trust_policy
from rucket_platform.settings_file.stack_errors import topology_errors
from rucket_platform.settings_file.text_file import read_text
from rucket_platform.settings_file.top_level import (
    Declaration,
    declared_buckets,
    declared_users,
    located,
)
from rucket_platform.topology import (
    Backup,
    Bucket,
    Copies,
    Credentials,
    DataRemoval,
    Device,
    Encryption,
    Group,
    Host,
    Monitoring,
    Node,
    OidcProvider,
    Pods,
    Policy,
    Region,
    Role,
    SettingValue,
    Tls,
    Topology,
    User,
    validate,
)

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence


_DEFAULT_IMAGE = "rucket:latest"
_PEM = "-----BEGIN "
_TABLE_SETTINGS = (("auth", "issuers"), ("replication", "targets"))

Settings = dict[str, dict[str, SettingValue]]

# Settings that other fields of the stack determine.
_OWNED_SETTINGS: Mapping[tuple[str, str], str] = {
    ("server", "bind"): "the topology's bind and the node's port",
    ("server", "region"): "the region's s3_region",
    ("storage", "data_dir"): "the node's devices",
    ("machine", "disks"): "the node's devices and parity, or persistence in kubernetes.values",
    ("auth", "access_key"): "the region's credentials",
    ("auth", "secret_key"): "the region's credentials",
    ("auth", "users"): "the region's users",
    ("console", "enabled"): "the node's console_port, or console.enabled in kubernetes.values",
    ("console", "bind"): "the topology's bind and the node's console_port",
    ("metrics", "port"): "the node's metrics_port",
    ("metrics", "enabled"): "the topology (metrics are always on)",
    **dict.fromkeys(
        (("cluster", key) for key in ("node_id", "peers", "bind", "secret")), "the region's nodes"
    ),
}


def read_topology(config: object) -> Topology:
    """Read and validate a `rucket:topology` object or a `Stack`.

    Raises:
        TopologyError: A field is invalid. The error names the first invalid field.
    """
    try:
        stack = declared.Stack.model_validate(config)
    except ValidationError as error:
        raise topology_errors(error)[0] from None
    shared = _settings(stack.settings, "settings")
    default_bind = "0.0.0.0" if stack.hosts else "127.0.0.1"
    buckets, users = declared_buckets(stack), declared_users(stack)
    topology = converted(
        Topology,
        stack,
        hosts=_hosts(stack),
        bind=default_bind if stack.bind is None else stack.bind,
        data=DataRemoval(stack.data),
        start_timeout_s=float(stack.start_timeout_s),
        image=_image(stack),
        endpoint_port=None if stack.endpoint is None else stack.endpoint.port,
        endpoint_hosts=() if stack.endpoint is None else tuple(stack.endpoint.hosts),
        regions=tuple(
            _region(
                region,
                f"regions[{position}]",
                shared,
                stack.substrate,
                buckets=buckets,
                users=users,
            )
            for position, region in enumerate(stack.regions)
        ),
        tls=stack.tls and _tls(stack.tls),
        monitoring=stack.monitoring and converted(Monitoring, stack.monitoring),
        encryption=stack.encryption and converted(Encryption, stack.encryption),
    )
    try:
        validate(topology)
    except TopologyError as error:
        raise located(error, stack, topology) from None
    return topology


def _image(stack: declared.Stack) -> str | None:
    has_pods = any(region.kubernetes is not None for region in stack.regions)
    if stack.substrate == "kubernetes" or (stack.substrate == "hosts" and has_pods):
        if not stack.image:
            raise TopologyError(
                "image",
                "this field is missing. Set it to the name and tag of an image in a registry.",
            )
        return stack.image
    if stack.substrate != "containers":
        if stack.image is not None:
            raise TopologyError(
                "image",
                "this field applies only to `substrate: containers` and to Kubernetes regions. "
                "Remove this field.",
            )
        return None
    if stack.image == "":
        raise TopologyError("image", "the value must not be empty")
    return stack.image or _DEFAULT_IMAGE


def _hosts(stack: declared.Stack) -> tuple[Host, ...]:
    if stack.substrate == "hosts" and not stack.hosts:
        raise TopologyError(
            "hosts", "this field is missing. List the machines that the nodes will run on."
        )
    if stack.substrate != "hosts" and stack.hosts:
        raise TopologyError("hosts", "this field requires `substrate: hosts`")
    return tuple(
        converted(Host, host, address=host.name if host.address is None else host.address)
        for host in stack.hosts
    )


def _tls(tls: declared.Tls) -> Tls:
    return converted(
        Tls,
        tls,
        certificate=_pem(tls.certificate, "tls.certificate"),
        key=_pem(tls.key, "tls.key"),
        authority=_pem(tls.authority, "tls.authority"),
    )


def _pem(text: str | None, path: str) -> str | None:
    """Return `text` if it is PEM, or else the content of the file that it names."""
    if text is None:
        return None
    text = text.removeprefix("\ufeff")  # piped from a file with a byte order mark
    if text.lstrip().startswith(_PEM):
        return text.replace("\r\n", "\n").replace("\r", "\n")
    if "\n" in text or "\0" in text:
        # This may be a damaged private key, so the message must not repeat it as a file name.
        raise TopologyError(
            path,
            "the value is neither a file name nor PEM text. PEM text must be UTF-8 and start "
            f"with {_PEM.strip()}",
        )
    try:
        content = read_text(Path(text).expanduser())
    except UnreadableFile as error:
        raise TopologyError(path, str(error)) from None
    if _PEM not in content:
        raise TopologyError(path, f"{text} is not a PEM file")
    return content


def _region(
    region: declared.Region,
    path: str,
    shared: Settings,
    substrate: str,
    *,
    buckets: Sequence[Declaration[declared.Bucket]],
    users: Sequence[Declaration[declared.User]],
) -> Region:
    overrides = _settings(region.settings, f"{path}.settings")
    targets = _notification_targets(region, shared)
    classes = {
        name for node in region.nodes for each in node.devices for name in each.storage_classes
    }
    return converted(
        Region,
        region,
        s3_region=region.name if region.s3_region is None else region.s3_region,
        kubernetes=_pods(region, path, substrate),
        nodes=tuple(
            _node(node, f"{path}.nodes[{position}]") for position, node in enumerate(region.nodes)
        ),
        settings={
            section: {**shared.get(section, {}), **overrides.get(section, {})}
            for section in sorted({*shared, *overrides})
        },
        credentials=region.credentials and converted(Credentials, region.credentials),
        buckets=tuple(
            _bucket(one, targets, classes) for one in buckets if one.region == region.name
        ),
        users=tuple(_user(one) for one in users if one.region == region.name),
        policies=tuple(
            _policy(policy, f"{path}.policies[{position}]")
            for position, policy in enumerate(region.policies)
        ),
        groups=tuple(
            _group(group, f"{path}.groups[{position}]")
            for position, group in enumerate(region.groups)
        ),
        roles=tuple(
            _role(role, f"{path}.roles[{position}]") for position, role in enumerate(region.roles)
        ),
        oidc_providers=tuple(converted(OidcProvider, one) for one in region.oidc_providers),
        backup=_backup(region, f"{path}.backup"),
    )


def _backup(region: declared.Region, path: str) -> Backup | None:
    if region.backup is None:
        return None
    authority = _pem(region.backup.authority, f"{path}.authority")
    return read_backup(region.backup, region.name, authority, path)


def _pods(region: declared.Region, path: str, substrate: str) -> Pods | None:
    pods = region.kubernetes
    if pods is None and substrate != "kubernetes":
        return None
    if substrate not in ("kubernetes", "hosts"):
        raise TopologyError(
            f"{path}.kubernetes",
            "this field requires `substrate: kubernetes` or `substrate: hosts`",
        )
    if region.nodes:
        raise TopologyError(
            f"{path}.nodes",
            "this field is not used in Kubernetes. Set kubernetes.replicas instead.",
        )
    if pods is None:
        raise TopologyError(
            f"{path}.kubernetes", "this field is missing. Specify which namespace to use."
        )
    return converted(Pods, pods)


def _node(node: declared.Node, path: str) -> Node:
    def port(given: int | None, key: str, default_on_host: int) -> int:
        # Nodes on the deploying machine share its ports, so they have no defaults.
        if given is None and not node.host:
            raise TopologyError(f"{path}.{key}", "this field is missing")
        return default_on_host if given is None else given

    return converted(
        Node,
        node,
        port=port(node.port, "port", 9000),
        metrics_port=port(node.metrics_port, "metrics_port", 9001),
        devices=tuple(converted(Device, device) for device in node.devices),
        settings=_settings(node.settings, f"{path}.settings"),
    )


def _notification_targets(region: declared.Region, shared: Settings) -> list[str]:
    """Return the region's notification targets as `NAME:TYPE`."""
    common = {**shared.get("notifications", {}), **region.settings.get("notifications", {})}
    sections = [{**common, **node.settings.get("notifications", {})} for node in region.nodes]
    return sorted(
        {
            f"{table.get('name')}:{kind}"
            for section in sections or [common]
            for kind, tables in section.items()
            if isinstance(tables, list)
            for table in tables
            if isinstance(table, dict)
        }
    )


def _bucket(
    declaration: Declaration[declared.Bucket], targets: Collection[str], classes: Collection[str]
) -> Bucket:
    bucket, path = declaration.entry, declaration.path
    settings = read_bucket_settings(
        dict(bucket), path, bucket.name, targets=targets, device_classes=classes
    )
    copies = bucket.copies
    return converted(
        Bucket,
        bucket,
        settings=settings,
        routing=read_routing(dict(bucket), path),
        copies=copies and converted(Copies, copies, is_mutual=copies.direction == "both"),
        is_top_level=declaration.is_top_level,
    )


def _user(declaration: Declaration[declared.User]) -> User:
    user, path = declaration.entry, declaration.path
    return converted(
        User,
        user,
        policy=_inline(user.policy, path),
        is_top_level=declaration.is_top_level,
        **read_admin_settings(dict(user), path),
    )


def _inline(policy: Mapping[str, Any] | None, path: str) -> dict[str, Any] | None:
    return None if policy is None else read_policy(policy, f"{path}.policy", None)


def _policy(policy: declared.Policy, path: str) -> Policy:
    document = read_policy(policy.document, f"{path}.document", None)
    return converted(Policy, policy, document=document)


def _group(group: declared.Group, path: str) -> Group:
    return converted(Group, group, policy=_inline(group.policy, path))


def _role(role: declared.Role, path: str) -> Role:
    trust = read_trust_policy(role.trust_policy, f"{path}.trust_policy")
    return converted(Role, role, trust_policy=trust, policy=_inline(role.policy, path))


def _settings(sections: Mapping[str, Mapping[str, SettingValue]], path: str) -> Settings:
    for section, values in sections.items():
        for key, value in values.items():
            has_tables = isinstance(value, list) and any(isinstance(one, dict) for one in value)
            if has_tables and section != "notifications" and (section, key) not in _TABLE_SETTINGS:
                raise TopologyError(
                    f"{path}.{section}.{key}",
                    "the value must be a string, a number, a Boolean or a list of strings. Lists "
                    "of other values are not supported.",
                )
            if owner := _OWNED_SETTINGS.get((section, key)):
                raise TopologyError(
                    f"{path}.{section}.{key}",
                    f"this setting cannot be set directly, because it is determined by {owner}",
                )
    return {section: dict(values) for section, values in sections.items()}
