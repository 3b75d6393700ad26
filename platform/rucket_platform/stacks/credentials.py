"""Selects an access key from a stack's outputs, and formats it for an application."""

from __future__ import annotations

import json
import re
import shlex
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rucket_platform.clients.health import first_ready_endpoint
from rucket_platform.errors import StackError
from rucket_platform.stacks.outputs import find_region

if TYPE_CHECKING:
    from pathlib import Path

    from rucket_platform.stacks.outputs import DeploymentOutputs

FORMATS: Final = ("shell", "env", "json", "kubernetes")

_LABEL = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_SECRET_NAME = re.compile(rf"(?=.{{1,253}}\Z){_LABEL}(\.{_LABEL})*")
# Docker, Compose, systemd and the dotenv libraries disagree about quotes, `$`, `#` and `\`.
_UNAMBIGUOUS = re.compile(r"[\w@%+=:,./\[\]!?^*~-]*")


@dataclass(frozen=True, slots=True)
class ClientCredentials:
    """Everything that an S3 client needs to connect.

    Attributes:
        user: The name of a declared user, or None for root.
        older_key_ids: The user's other declared keys, oldest first.
        authority: The CA certificate in PEM format, or None for the public CAs.
        ca_file: The path of that certificate on this machine.
    """

    user: str | None
    access_key_id: str
    secret_access_key: str = field(repr=False)
    s3_region: str
    endpoint: str
    older_key_ids: tuple[str, ...] = ()
    authority: str | None = None
    ca_file: Path | None = None


def select_credentials(
    deployment: DeploymentOutputs,
    region_name: str | None,
    user_name: str | None,
    ca_file: Path | None = None,
) -> ClientCredentials:
    """Select the root key or a user's newest key, which is the key that survives a rotation.

    Raises:
        StackError: The region or the user is unknown.
    """
    if region_name is None and deployment.endpoint is not None:
        region = find_region(deployment.regions, deployment.preferred_region)
        endpoint = deployment.endpoint
        if deployment.endpoint_has_public_certificate:
            ca_file = None
    else:
        region = find_region(deployment.regions, region_name)
        endpoint = first_ready_endpoint(region.endpoints)
    *older, newest = (
        deployment.find_user(region, user_name).access_keys
        if user_name
        else [(region.access_key_id, region.secret_access_key)]
    )
    return ClientCredentials(
        user_name or None,
        *newest,
        region.s3_region,
        endpoint,
        older_key_ids=tuple(key_id for key_id, _ in older),
        authority=None if ca_file is None else ca_file.read_text(encoding="utf-8"),
        ca_file=ca_file,
    )


def rotation_note(credentials: ClientCredentials) -> str | None:
    """Return a note that names the next key to be deleted, if the user has several keys."""
    if not credentials.older_key_ids:
        return None
    return (
        f"note: user {credentials.user} has {len(credentials.older_key_ids) + 1} access keys. "
        f"This is the newest key, {credentials.access_key_id}. Lowering `access_keys` deletes "
        f"{credentials.older_key_ids[0]} first."
    )


def format_credentials(
    credentials: ClientCredentials, format_name: str, secret_name: str | None = None
) -> str:
    """Return the client's environment variables in one of the `FORMATS`.

    Raises:
        StackError: The format cannot represent a value, or `secret_name` is invalid.
    """
    variables = {
        "AWS_ACCESS_KEY_ID": credentials.access_key_id,
        "AWS_SECRET_ACCESS_KEY": credentials.secret_access_key,
        "AWS_REGION": credentials.s3_region,
        "AWS_DEFAULT_REGION": credentials.s3_region,
        "AWS_ENDPOINT_URL_S3": credentials.endpoint,
    }
    if format_name == "kubernetes":
        return _kubernetes_secret(credentials, variables, secret_name)
    if secret_name is not None:
        raise StackError("--name names a Kubernetes Secret, so it needs `--format kubernetes`")
    if credentials.ca_file is not None:
        variables["AWS_CA_BUNDLE"] = str(credentials.ca_file)
    if format_name == "json":
        return json.dumps(variables, indent=2)
    if format_name == "env":
        return _env_file(variables)
    exports = (f"export {name}={shlex.quote(value)}" for name, value in variables.items())
    # Stale values of these variables would override the exported credentials.
    return "\n".join(["unset AWS_SESSION_TOKEN AWS_PROFILE", *exports])


def _env_file(variables: dict[str, str]) -> str:
    for name, value in variables.items():
        # A space inside a value, as in a path, means the same to every reader.
        if value != value.strip() or not _UNAMBIGUOUS.fullmatch(value.replace(" ", "")):
            raise StackError(
                f"the value of {name} contains a character that the readers of env files "
                "interpret differently, such as a quote, `$` or `#`. Use another --format."
            )
    return "\n".join(f"{name}={value}" for name, value in variables.items())


def _kubernetes_secret(
    credentials: ClientCredentials, variables: dict[str, str], name: str | None
) -> str:
    if name is None:
        name = "-".join(["rucket", *re.findall("[a-z0-9]+", (credentials.user or "root").lower())])
    if not _SECRET_NAME.fullmatch(name):
        raise StackError(
            f"{name!r} is not a valid name for a Kubernetes Secret. Use lowercase letters, digits, "
            "hyphens and periods, and start and end with a letter or digit."
        )
    # A path on this machine is useless in a pod, so the Secret contains the certificate itself.
    certificate = {} if credentials.authority is None else {"ca.crt": credentials.authority}
    header = f"apiVersion: v1\nkind: Secret\nmetadata:\n  name: {json.dumps(name)}\ntype: Opaque"
    # Every value is quoted, because Kubernetes would read a key such as 12e345 as a number.
    entries = (
        f"  {key}: {json.dumps(value, ensure_ascii=False)}"
        for key, value in (variables | certificate).items()
    )
    return "\n".join([header, "stringData:", *entries])
