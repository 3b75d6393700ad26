"""Translates MinIO's command line and ``MINIO_*`` variables to Rucket's settings.

Only ``rucket server`` uses this translation. Each variable is loaded separately, so that an error
message can name the variable that caused it.

Source: MinIO documentation, "MinIO Server" and "Settings", and the documentation of Bitnami's
image.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pydantic import SecretStr, ValidationError

from rucket.config.from_minio import minio_cluster
from rucket.config.from_minio.parity import PARITY_VARIABLE, with_parity
from rucket.config.from_minio.static_key import (
    AUTO_ENCRYPTION_VARIABLE,
    KEY_VARIABLE,
    with_static_key,
)
from rucket.config.from_minio.targets import notification_targets
from rucket.config.from_minio.variables import Variables, is_off
from rucket.config.settings import ServerSettings
from rucket.config.sources import load_settings
from rucket.config.tables.cluster import NODE_COUNT_MAX
from rucket.config.tables.compression import MINIO_ENCRYPTION_VARIABLES, minio_compression
from rucket.config.tables.console import ConsoleSettings
from rucket.config.tables.declare import BucketDeclaration
from rucket.config.tables.section import INITIAL_SECRET, SHARED_SECRET_LENGTH_MIN
from rucket.config.tables.storage import DeviceSettings, LifecycleSettings
from rucket.config.text_files import read_text
from rucket.datadir.access import refuse_minio_data
from rucket.disk import file_status
from rucket.model import layout
from rucket.model.encoding.bind_address import PORT_MAX, parse_host
from rucket.model.errors import ConfigurationError, DataDirectoryError, OperatingError
from rucket.model.rotating_key import rotating_key
from rucket.net.cluster.member_identity import derive_secret
from rucket.store.blobs.device_records import OWNER_NAME
from rucket.store.blobs.devices.device_preparation import read_registry
from rucket.upgrade.command_drives import holds_command_store, other_store
from rucket.validation.units import parse_quantity
from rucket.validation.weak_secrets import PUBLISHED_SECRETS

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from rucket.config.settings import Settings
    from rucket.config.sources import Values

_PREFIX: Final = "MINIO_"
_ALL_HOSTS: Final = "0.0.0.0"  # noqa: S104 -- MinIO's default
_API_PORT: Final = 9000
_CONSOLE_PORT: Final = 9001
_SECRETS_DIRECTORY: Final = Path("/run/secrets")
_ROOT_CERTS_DIRECTORY: Final = "/root/.minio"
_BITNAMI_DATA: Final = Path("/bitnami/minio/data")

_DRIVE_VARIABLES: Final = ("MINIO_ARGS", "MINIO_VOLUMES", "MINIO_ENDPOINTS")
"""These variables take precedence over the command, in this order (``serverCmdArgs`` in MinIO)."""

_DIRECTORY_COUNT_MAX: Final = 64
_RANGE: Final = re.compile(r"\{([0-9a-f]{1,9})\.\.\.([0-9a-f]{1,9})\}")
_ROOT_USER: Final = re.compile(r"(?:(?![,=:])[!-~]){3,128}")
_CREDENTIAL_NAMES: Final = (
    ("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"),
    ("MINIO_ACCESS_KEY", "MINIO_SECRET_KEY"),
)
_IMAGE_DEFAULTS: Final = {
    "MINIO_ACCESS_KEY_FILE": "access_key",
    "MINIO_CONFIG_ENV_FILE": "config.env",
    "MINIO_KMS_SECRET_KEY_FILE": "kms_master_key",
    "MINIO_ROOT_PASSWORD_FILE": "secret_key",
    "MINIO_ROOT_USER_FILE": "access_key",
    "MINIO_SECRET_KEY_FILE": "secret_key",
}
"""The variables that MinIO's image sets. They have no effect unless their files exist."""

_PASSWORD_LENGTH_MIN: Final = 8
_MINIO_DEFAULT: Final = "minioadmin"
_CLEANUP_INTERVAL_S_MAX: Final = 3600
_PLACEHOLDER_CREDENTIALS: Final = {
    "access_key": "minio-root",
    "secret_key": "replaced after loading",
}
"""Placeholders that stand in for MinIO's root credentials while the settings are validated.

The real credentials may contain characters that `[auth]` does not allow.
"""

_WITHOUT_LISTENERS: Final = {
    "server": {"bind": f"127.0.0.1:{_API_PORT}"},
    "metrics": {"enabled": False},
    "console": {"enabled": False},
}
"""Overrides that allow the settings to load even if a secret is weak or ports conflict."""

_PLACEHOLDER_SECRET: Final = "replaced once the root credentials are known"  # noqa: S105
_PLACEHOLDER_SOURCE: Final = "dns:invalid"
_PLACEHOLDER_CLUSTER: Final[Sequence[tuple[str, Values]]] = (
    (
        "MinIO's defaults",
        {"cluster": {"discover": _PLACEHOLDER_SOURCE, "secret": _PLACEHOLDER_SECRET}},
    ),
)
"""Defaults that allow `[cluster]` settings to load before the URLs have been translated."""

_SUPPORTED_ENCRYPTION: Final = frozenset(
    {*MINIO_ENCRYPTION_VARIABLES, AUTO_ENCRYPTION_VARIABLE, KEY_VARIABLE, f"{KEY_VARIABLE}_FILE"}
)
_UNSUPPORTED_VARIABLES: Final = (
    (
        re.compile(r"MINIO_(KMS|KES|SSE)(_.*)?|MINIO_.*ENCRYPT.*"),
        "encryption",
        "[storage.encryption]",
    ),
    (
        re.compile(r"MINIO_(IDENTITY|IAM|LDAP|OPENID|STS|ETCD|POLICY_PLUGIN|POLICY_OPA)_.*"),
        "identity or access control",
        "[[auth.issuers]] and IAM policies",
    ),
)
"""Unsupported MinIO variables that must not be ignored.

Ignoring them would leave data unencrypted or change who has access.
"""


@dataclass(frozen=True, slots=True)
class MinioCommand:
    """The arguments of ``minio server``."""

    directories: Sequence[str] = ()
    address: str | None = None
    console_address: str | None = None
    certs_dir: Path | None = None
    is_json: bool = False


@dataclass(frozen=True, slots=True)
class Translation:
    """The settings for a MinIO command, and the warnings to log at startup."""

    settings: Settings
    warnings: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class _Drives:
    """What the directories or URLs of the command mean for this server.

    Attributes:
        directories: this server's directories.
        defaults: the settings of a cluster node. Empty for a single server.
        metrics_port: a port for the metrics, if the usual port may belong to another node.
        node_id: the stored name, if the configured `cluster.node_id` only selects a changed URL.
    """

    directories: Sequence[Path]
    defaults: Sequence[tuple[str, Values]] = ()
    metrics_port: int | None = None
    node_id: str | None = None


def translate(command: MinioCommand, environment: Mapping[str, str]) -> Translation:
    """Builds the settings from MinIO's command line and variables. Writes nothing.

    Raises:
        ConfigurationError: A value is invalid, or enables an unsupported feature that is unsafe to
            ignore.
        DataDirectoryError: A directory contains MinIO's data or is not writable.
    """
    variables, warnings = _read_variables(environment), list[str]()
    _refuse_unsupported(variables)
    words = _drive_arguments(command, variables, warnings)
    credentials = _credentials(variables)
    sources: list[tuple[str, Values]] = [
        ("MinIO's defaults", {"server": {"profile": "minio"}}),
        ("--json", {"logging": {"format": "json" if command.is_json else None}}),
        ("the certificates directory", _tls(command, variables)),
        *_addresses(command, variables, warnings),
        *_plain_settings(variables, warnings),
        *_stale_uploads(variables, warnings),
        *_compression(variables, warnings),
        ("the MINIO_NOTIFY variables", notification_targets(variables, warnings)),
    ]
    if credentials is not None:
        sources.append(("MINIO_ROOT_USER", {"auth": _PLACEHOLDER_CREDENTIALS}))
    if any("://" in word for word in words):
        drives = _drives_of_urls(words, sources, credentials, variables, warnings)
    else:
        drives = _Drives(expand_directories(words))
    directories = drives.directories
    storage = _node_storage(directories) if drives.defaults else _storage(directories)
    sources.append(("the data directories", storage))
    settings = _with_credentials(_load(sources, drives), credentials, warnings)
    encrypts_all = not is_off(variables.get(AUTO_ENCRYPTION_VARIABLE) or "off")
    key = _credential(variables, KEY_VARIABLE)
    settings = with_static_key(settings, "" if is_off(key) else key, encrypts_all=encrypts_all)
    if not drives.defaults:
        protected = with_parity(settings, directories, variables.values.get(PARITY_VARIABLE, ""))
        if protected is not None:
            variables.used.add(PARITY_VARIABLE)
        settings = protected or _without_parity(settings, directories, warnings)
    settings = _with_buckets(settings, variables, warnings)
    if ignored := sorted(
        name for name in {*variables.values, *environment} - variables.used if _is_minio(name)
    ):
        warnings.append(f"These MinIO variables are ignored: {', '.join(ignored)}")
    return Translation(settings, tuple(warnings))


def settings_of_urls(environment: Mapping[str, str]) -> Settings | None:
    """Returns this server's settings if MinIO's variables list URLs, and None otherwise.

    A node that is started with URLs has no settings file that other commands could read.

    Raises:
        ConfigurationError, DataDirectoryError: see `translate`.
    """
    if not any("://" in environment.get(name, "") for name in _DRIVE_VARIABLES):
        return None
    return translate(MinioCommand(), environment).settings


def client_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Returns the variables that let ``rucket admin`` sign with MinIO's root credentials.

    The result is empty if those credentials are unusable.
    """
    try:
        credentials = _credentials(_read_variables(environment))
    except ConfigurationError:
        return {}
    return dict(zip(("RUCKET_ACCESS_KEY", "RUCKET_SECRET_KEY"), credentials or (), strict=False))


def has_only_minio_credentials(environment: Mapping[str, str]) -> bool:
    """Returns whether credentials are set only in MinIO's variables.

    This matters because ``rucket serve`` ignores those variables. The container runs that command
    if the Compose file specifies no other, as is the case in files written for Bitnami's image.
    """
    names = [
        name + suffix for pair in _CREDENTIAL_NAMES for name in pair for suffix in ("", "_FILE")
    ]
    return any(environment.get(name) for name in names) and _lacks_root_key()


def _lacks_root_key() -> bool:
    for defaults in ((), _PLACEHOLDER_CLUSTER):
        with suppress(ConfigurationError, OSError):
            settings = load_settings(None, _WITHOUT_LISTENERS, defaults=defaults)
            return not settings.auth.has_configured_secret
    return False


def _is_minio(name: str) -> bool:
    return name.startswith(_PREFIX)


def _read_variables(environment: Mapping[str, str]) -> Variables:
    """Reads the environment and MINIO_CONFIG_ENV_FILE, which takes precedence as in MinIO."""
    variables = Variables({n: value for n, value in environment.items() if _is_minio(n) and value})
    variables.used.add("MINIO_UPDATE_MINISIGN_PUBKEY")  # The image sets it for MinIO's updater.
    for name, file in _IMAGE_DEFAULTS.items():
        exists = os.path.lexists(file) or os.path.lexists(_SECRETS_DIRECTORY / file)
        if variables.values.get(name) == file and not exists:
            del variables.values[name]
            variables.used.add(name)
    if path := variables.get("MINIO_CONFIG_ENV_FILE"):
        for number, line in enumerate(_read_file("MINIO_CONFIG_ENV_FILE", Path(path)).split("\n")):
            name, equals, value = line.strip().removeprefix("export ").strip().partition("=")
            if name.startswith("#") or not name:
                continue
            if not equals:
                raise ConfigurationError(f"{path}, line {number + 1}: expected NAME=VALUE")
            is_quoted = len(value) > 1 and value[0] == value[-1] and value[0] in "'\""
            if _is_minio(name) and (value := value[1:-1] if is_quoted else value):
                variables.values[name] = value
    _add_default_secrets(variables)
    return variables


def _add_default_secrets(variables: Variables) -> None:
    """Uses the Docker secrets that MinIO's image reads, for credentials that are not set."""
    given = {name.removesuffix("_FILE") for name in variables.values}
    current_names, older_names = _CREDENTIAL_NAMES
    for name in current_names if given.isdisjoint(older_names) else ():
        file = _IMAGE_DEFAULTS[f"{name}_FILE"]
        if name not in given and os.path.lexists(_SECRETS_DIRECTORY / file) and _lacks_root_key():
            variables.values[f"{name}_FILE"] = file


def _read_file(variable: str, path: Path) -> str:
    try:
        return read_text(path)
    except ConfigurationError as error:
        raise ConfigurationError(f"{variable}: {error}") from None


def _refuse_unsupported(variables: Variables) -> None:
    values = {
        name: text
        for name, text in variables.values.items()
        if name not in _SUPPORTED_ENCRYPTION and not _is_for_disabled_provider(name, variables)
    }
    for pattern, subject, replacement in _UNSUPPORTED_VARIABLES:
        names = [n for n in sorted(values) if pattern.fullmatch(n) and not is_off(values[n])]
        if names:
            raise ConfigurationError(
                f"Rucket does not support MinIO's environment variables for {subject}, and "
                f"ignoring them would be unsafe. Remove {', '.join(names)}, and configure "
                f"{replacement} instead"
            )
    if is_off(values.get("MINIO_API_ROOT_ACCESS", "")):
        raise ConfigurationError(
            "MINIO_API_ROOT_ACCESS is off, but Rucket cannot disable the root user. Remove "
            "the variable, and keep the root password secret"
        )
    if not is_off(values.get("MINIO_DISTRIBUTED_MODE_ENABLED", "no")):
        raise ConfigurationError(
            "MINIO_DISTRIBUTED_MODE_ENABLED selects the distributed mode of Bitnami's image, which "
            "Rucket does not support. Remove the variable, and list the nodes in MINIO_VOLUMES, "
            "as in http://minio{1...4}/data"
        )


def _is_for_disabled_provider(name: str, variables: Variables) -> bool:
    """Returns whether a variable configures an identity provider that is switched off."""
    if (found := re.match(r"MINIO_IDENTITY_(OPENID|LDAP|TLS)_", name)) is None:
        return False
    switches = [text for n, text in variables.values.items() if n.startswith(f"{found[0]}ENABLE")]
    return bool(switches) and all(map(is_off, switches))


# --- Clusters
def _drives_of_urls(
    words: Sequence[str],
    sources: Sequence[tuple[str, Values]],
    credentials: tuple[str, str] | None,
    variables: Variables,
    warnings: list[str],
) -> _Drives:
    """Finds this server among the URLs of a distributed deployment."""
    limit = NODE_COUNT_MAX * _DIRECTORY_COUNT_MAX
    urls = [url for word in words for url in _expand_ranges(word, limit)]
    unchecked = {"metrics": {"enabled": False}, "console": {"enabled": False}}
    _require_credentials(sources, _PLACEHOLDER_CLUSTER)
    given = load_settings(None, unchecked, sources, _PLACEHOLDER_CLUSTER)
    bind = given.server.bind_address
    nodes = minio_cluster.parse_nodes(urls, bind.port)
    if urls[0].lower().startswith("https:") and given.server.tls_cert is None:
        raise ConfigurationError(
            "the URLs use https, but the server has no certificate. Put public.crt and "
            "private.key into the directory that --certs-dir names, or use http. Traffic between "
            "nodes is encrypted in both cases"
        )
    node_id = given.cluster.node_id
    node = minio_cluster.find_local_node(
        nodes, bind, node_id, has_own_names=bool(given.cluster.discover)
    )
    if len(node.drives) > _DIRECTORY_COUNT_MAX:
        raise ConfigurationError(
            f"the URLs name {len(node.drives)} drives on {node.address}, but the limit is "
            f"{_DIRECTORY_COUNT_MAX}. Use fewer drives"
        )
    if len(nodes) == 1:
        return _Drives(node.drives)
    for path in node.drives:
        refuse_minio_data(path)  # Report this first, because no other correction would help.
    stored = minio_cluster.stored_names(nodes, node, node_id)
    if node in stored:
        warnings.append(
            f"This node's address has changed, and the node keeps its name {stored[node]}. Restart "
            "the other nodes with the same URLs. If this node ever starts with empty drives, set "
            f"cluster.node_id to {stored[node]}, and set "
            f"cluster.discover to {minio_cluster.discovery_source(nodes, stored)}"
        )
    cluster: dict[str, object] = {
        "discover": minio_cluster.discovery_source(nodes, stored, also_new=node not in stored),
        "discover_names": True,
        "expect_nodes": len(nodes),
        "node_id": stored.get(node, node.name),
        "location": minio_cluster.location_of(node, nodes),
    }
    if given.cluster.secret == SecretStr(_PLACEHOLDER_SECRET):
        root = credentials or (given.auth.access_key, given.auth.secret_key.get_secret_value())
        devices = tuple(DeviceSettings(path=path) for path in node.drives[1:])
        storage = given.storage.model_copy(update={"data_dir": node.drives[0], "devices": devices})
        settings = given.model_copy(update={"storage": storage})
        is_exposed = not _listens_on_loopback(nodes, given)
        cluster |= _derived_secrets(root, variables, settings, warnings, is_exposed=is_exposed)
    # Nodes on different loopback addresses of one machine may all use the same ports.
    metrics = {"bind": bind.host if bind.is_loopback else None}
    has_one_port = len({each.address.port for each in nodes}) == 1
    return _Drives(
        node.drives,
        [("the URLs of the drives", {"cluster": cluster, "metrics": metrics})],
        None if has_one_port else node.spare_port,
        stored.get(node) if node_id == node.name else None,
    )


def _listens_on_loopback(nodes: Sequence[minio_cluster.MinioNode], given: Settings) -> bool:
    """Returns whether only this machine can reach this node's cluster ports."""
    if given.cluster.bind:
        return given.cluster.bind_address.is_loopback
    return given.cluster.discover == _PLACEHOLDER_SOURCE and minio_cluster.are_on_loopback(nodes)


def _derived_secrets(
    root: tuple[str, str],
    variables: Variables,
    settings: Settings,
    warnings: list[str],
    *,
    is_exposed: bool,
) -> dict[str, object]:
    """Returns the `[cluster]` settings with which the root credentials authenticate the nodes.

    The initial secret never changes, so it comes from the first root credentials. Later
    credentials become the peer key, so that the first credentials alone no longer admit a node.
    """
    if root[1] in PUBLISHED_SECRETS:
        raise ConfigurationError(
            "the root password is a publicly known default, so the nodes cannot use it to "
            "authenticate each other. Choose another MINIO_ROOT_PASSWORD, or set "
            "RUCKET__CLUSTER__SECRET to the same result of `openssl rand -hex 32` on all nodes"
        )
    first = (
        _credential(variables, "MINIO_ROOT_USER_OLD") or root[0],
        _credential(variables, "MINIO_ROOT_PASSWORD_OLD") or root[1],
    )
    if first[1] in PUBLISHED_SECRETS:
        raise ConfigurationError(
            "MINIO_ROOT_PASSWORD_OLD is a publicly known default, so it cannot protect the "
            "cluster's stored secrets. Remove the variable, or set it to the root password of "
            "this cluster's first start"
        )
    secret = derive_secret(*first)
    cluster = settings.cluster.model_copy(update={"secret": SecretStr(secret)})
    if settings.auth.sealing_key is None:
        try:
            sealing_key = rotating_key(cluster.derive_keys("sealing"))
            settings.storage.directory.check_sealing_key(sealing_key)
        except ConfigurationError:
            if cluster.active_secrets != (INITIAL_SECRET,):
                raise
            raise ConfigurationError(
                f"{settings.storage.data_dir} was not created by a cluster with these root "
                "credentials. If you have changed them, set MINIO_ROOT_USER_OLD and "
                "MINIO_ROOT_PASSWORD_OLD on all nodes to the credentials of the cluster's first "
                "start. If the cluster had a cluster.secret or cluster.active_secrets, restore "
                "that setting. For the data of a single server, see 'Converting a single "
                "server to a cluster' in docs/guides/cluster.md"
            ) from None
    if is_exposed and INITIAL_SECRET in cluster.active_secrets:
        _check_password_length(first[1], settings, warnings)
    return {"secret": secret, "peer_keys": None if first == root else [derive_secret(*root)]}


def _check_password_length(password: str, settings: Settings, warnings: list[str]) -> None:
    """Holds a password that serves as the cluster secret to the same length as that secret.

    Every node shows its certificate to whoever connects, and the certificate confirms a guess.
    """
    if len(password) >= SHARED_SECRET_LENGTH_MIN:
        return
    risk = (
        "cluster secret is derived from a root password with fewer than "
        f"{SHARED_SECRET_LENGTH_MIN} characters, so anyone who reaches the cluster ports could "
        "guess that password offline"
    )
    is_confirmed = settings.cluster.allow_short_password or len(settings.cluster.active_secrets) > 1
    if not is_confirmed and not _has_node_data(settings):
        raise ConfigurationError(
            f"the {risk}. For a new cluster, set RUCKET__CLUSTER__SECRET to the same result of "
            "`openssl rand -hex 32` on all nodes. To join an existing cluster, or to accept the "
            "risk, set RUCKET__CLUSTER__ALLOW_SHORT_PASSWORD=true"
        )
    warnings.append(f"The {risk}. See 'Changing the secret' in docs/guides/cluster.md.")


def _has_node_data(settings: Settings) -> bool:
    """Returns whether a node has used any of the drives. The others may have been replaced."""
    storage = settings.storage
    files = [storage.data_dir / "rucket.json", *(it.path / OWNER_NAME for it in storage.devices)]
    return any(map(os.path.lexists, files))


def _node_storage(directories: Sequence[Path]) -> Values:
    first, *others = directories
    devices = [{"path": path} for path in (first / "blobs", *others)]
    return {"storage": {"data_dir": first, "devices": devices if others else None}}


# --- Directories
def _drive_arguments(
    command: MinioCommand, variables: Variables, warnings: list[str]
) -> Sequence[str]:
    """Returns the drives in MinIO's order, unless a store exists that the earlier order created."""
    name, value = variables.first(*_DRIVE_VARIABLES)
    earlier = command.directories or variables.first("MINIO_VOLUMES", "MINIO_DATA_DIR")[1].split()
    if not name or value.split() == list(earlier):
        return earlier
    limit = NODE_COUNT_MAX * _DIRECTORY_COUNT_MAX
    old, new = (
        [each for word in words for each in _expand_ranges(word, limit)]
        for words in (earlier or list(map(str, expand_directories([]))) or ["data"], value.split())
    )
    if not holds_command_store(old, new):
        if other := other_store(new, old):
            warnings.append(
                f"{other} also holds a store, which this server does not open. To open that store "
                f"instead, remove {name}."
            )
        return value.split()
    if other := other_store(old, new):
        raise ConfigurationError(
            f"{old[0]} holds a store, and {name} names {other}, which holds another store. Nothing "
            f"was changed. To open the store in {old[0]}, remove {name}. To open the store in "
            f"{other}, give the command the same drives as {name}, or move {old[0]} aside"
        )
    warnings.append(
        f"{name} is ignored, because {old[0]} holds a store that was created without it. MinIO "
        f"would use the drives in {name}. Remove the variable to keep this store. To use those "
        "drives instead, copy the objects to a new deployment."
    )
    return earlier


def expand_directories(words: Sequence[str]) -> list[Path]:
    """Returns the directories that arguments such as ``/data{1...4}`` stand for."""
    if not words and any(map(os.path.ismount, (_BITNAMI_DATA, *_BITNAMI_DATA.parents[:-1]))):
        words = [str(_BITNAMI_DATA)]
    names = [name for word in words for name in _expand_ranges(word)]
    return list(dict.fromkeys(Path(name).absolute() for name in names))


def _expand_ranges(word: str, limit: int = _DIRECTORY_COUNT_MAX) -> list[str]:
    """Expands each range such as ``{1...4}`` or ``{a...d}``. A leading zero sets the width.

    As in MinIO, a bound is hexadecimal only if it has a letter, and the results then are too.
    """
    found = _RANGE.search(word)
    if found is None and not re.search(r"\{.*\.\..*\}", word):
        return [word]
    first, last = (
        (int(it, 10 if it.isdigit() else 16) for it in found.groups()) if found else (1, 0)
    )
    numbers = range(first, last + 1)
    tails = _expand_ranges(word[found.end() :], limit) if found else []
    if found is None or not 0 < len(numbers) * len(tails) <= limit:
        raise ConfigurationError(
            f"{word} contains an invalid range. Use three dots, as in /data{{1...4}}. The limit "
            f"is {limit} directories"
        )
    width = len(found[1]) if found[1].startswith("0") else 0
    form = f"0{width}{'d' if (found[1] + found[2]).isdigit() else 'x'}"
    return [f"{word[: found.start()]}{n:{form}}{tail}" for n in numbers for tail in tails]


def _storage(directories: Sequence[Path]) -> Values:
    if len(directories) <= 1:
        return {"storage": {"data_dir": directories[0] if directories else None}}
    first = directories[0]
    devices = [{"path": path} for path in (first / "blobs", *directories[1:])]
    return {"storage": {"data_dir": first, "devices": devices}}


def _without_parity(
    settings: Settings, directories: Sequence[Path], warnings: list[str]
) -> Settings:
    """Reports several directories as a problem, unless the settings acknowledge it."""
    if len(directories) <= 1:
        return settings
    warnings.append(
        f"Objects are spread over {len(directories)} directories without redundancy, and "
        f"{directories[0]} holds all metadata. Only a new store on 3 to 64 empty directories on "
        "separate disks gets parity. To convert this store, see docs/guides/one-machine.md."
    )
    if "warn_without_redundancy" in settings.storage.model_fields_set:
        return settings
    storage = settings.storage.model_copy(update={"warn_without_redundancy": True})
    return settings.model_copy(update={"storage": storage})


def _check_directories(settings: Settings) -> None:
    """Checks that the data directories are free of MinIO's data, and are writable.

    A device that the server already knows may have failed. The server then starts without it.

    Raises:
        DataDirectoryError: A directory is unusable.
    """
    paths = [settings.storage.data_dir, *(each.path for each in settings.storage.devices)]
    for path in paths:
        refuse_minio_data(path)
    directory, known = settings.storage.directory, set[str]()
    with suppress(OperatingError):  # The server reports an unreadable registry.
        known = {it.path for it in read_registry(directory.disk, directory.devices) if it.device_id}
    for path in (each for each in paths if str(each) not in known):
        nearest = next(each for each in (path, *path.absolute().parents) if os.path.lexists(each))
        if not os.access(nearest, os.W_OK | os.X_OK):
            owner = f"{os.geteuid()}:{os.getegid()}"
            raise DataDirectoryError(
                f"user {owner} cannot write to {path}. Unlike MinIO's image, Rucket's image does "
                f"not run as root. Mount a named volume at /data, or run `chown -R {owner}` on "
                "the mounted directory"
            )


# --- Credentials
def _credentials(variables: Variables) -> tuple[str, str] | None:
    for user_name, password_name in _CREDENTIAL_NAMES:
        user, password = _credential(variables, user_name), _credential(variables, password_name)
        if not user and not password:
            continue
        if not user or not password:
            missing, given = (password_name, user_name) if user else (user_name, password_name)
            raise ConfigurationError(f"{given} is set, but {missing} is not. Set both variables")
        if _ROOT_USER.fullmatch(user) is None:
            raise ConfigurationError(
                f"{user_name} must have 3 to 128 printable ASCII characters, without spaces, "
                "commas, colons or equals signs"
            )
        if len(password.encode(errors="replace")) < _PASSWORD_LENGTH_MIN:
            raise ConfigurationError(
                f"{password_name} must have at least {_PASSWORD_LENGTH_MIN} characters"
            )
        if any("\ud800" <= character <= "\udfff" for character in password):
            raise ConfigurationError(f"{password_name} is not valid UTF-8. Choose another password")
        return user, password
    return None


def _credential(variables: Variables, name: str) -> str:
    """Reads the file given by ``NAME_FILE``, falling back to the value of ``NAME``."""
    value = variables.get(name)
    if not (file := variables.get(f"{name}_FILE")):
        return value
    path = _SECRETS_DIRECTORY / file  # A relative path is the name of a Docker secret.
    if not os.path.lexists(path) and os.path.lexists(file):
        path = Path(file)
    if value and not os.path.lexists(path):
        return value
    if content := _read_file(f"{name}_FILE", path).strip():
        return content
    raise ConfigurationError(f"{name}_FILE: {path} is empty")


def _with_credentials(
    settings: Settings, credentials: tuple[str, str] | None, warnings: list[str]
) -> Settings:
    auth = settings.auth
    if credentials is None:
        return settings
    found = {"access_key": auth.access_key, "secret_key": auth.secret_key.get_secret_value()}
    if found != _PLACEHOLDER_CREDENTIALS:
        raise ConfigurationError(
            "the root user's credentials are set in both the MINIO_ and the RUCKET__AUTH "
            "environment variables. Remove one set of credentials"
        )
    user, password = credentials
    if any(other.access_key == user for other in auth.users):
        raise ConfigurationError(
            "a user in auth.users has the same access key as the root user. Choose another key"
        )
    if password in PUBLISHED_SECRETS:
        warnings.append(
            "The root password is a publicly known default. Change it before other people can "
            "reach this server."
        )
    # `rucket server` has no default password, so the operator has chosen MinIO's.
    if password == _MINIO_DEFAULT and "allow_weak_keys" not in auth.model_fields_set:
        auth = auth.model_copy(update={"allow_weak_keys": True})
    auth = auth.model_copy(update={"access_key": user, "secret_key": SecretStr(password)})
    return settings.model_copy(update={"auth": auth})


# --- Network
def _addresses(
    command: MinioCommand, variables: Variables, warnings: list[str]
) -> Iterator[tuple[str, Values]]:
    name, address = ("--address", command.address or "")
    if not address:
        name, address = variables.first("MINIO_ADDRESS", "MINIO_API_PORT_NUMBER")
    bind = _bind(name, address or str(_API_PORT), warnings)
    # An explicit 0.0.0.0 keeps excluding IPv6 clients, for which a firewall may have no rules.
    dual_stack = not address.startswith(_ALL_HOSTS)
    yield name or "MinIO's defaults", {"server": {"bind": bind, "dual_stack": dual_stack}}
    name, address = ("--console-address", command.console_address or "")
    if not address:
        name, address = variables.first("MINIO_CONSOLE_ADDRESS", "MINIO_CONSOLE_PORT_NUMBER")
    browser = variables.get("MINIO_BROWSER").lower()
    if is_off(browser):
        yield "MINIO_BROWSER", {"console": {"enabled": False}}
    elif address or browser:
        bind = _bind(name, address or str(_CONSOLE_PORT), warnings)
        yield name or "MINIO_BROWSER", {"console": {"enabled": True, "bind": bind}}


def _bind(source: str, address: str, warnings: list[str]) -> str:
    """Converts ``[HOST]:PORT``, or only a port, to the form that Rucket's settings use."""
    host, _, port = address.rpartition(":")
    if not host:
        return f"{_ALL_HOSTS}:{port}"
    try:
        parse_host(host.strip("[]"))
    except ValueError:
        if not re.fullmatch(r"[A-Za-z][A-Za-z0-9._-]*", host):
            return address  # The settings report the error.
        warnings.append(
            f"{source} contains the host name {host}, but Rucket needs an IP address. Rucket "
            "listens on all addresses instead."
        )
        return f"{_ALL_HOSTS}:{port}"
    return address


def _tls(command: MinioCommand, variables: Variables) -> Values:
    """Returns the TLS settings, if the certificates directory contains a certificate."""
    is_required = variables.get("MINIO_SCHEME").lower() == "https"
    default = Path("/certs") if is_required else Path(os.path.expanduser("~/.minio/certs"))  # noqa: PTH111 -- the user may have no home
    directory = command.certs_dir or default
    certificate, key = directory / "public.crt", directory / "private.key"
    is_unreadable = os.path.lexists(directory) and not os.access(directory, os.X_OK)
    if is_required or is_unreadable or os.path.lexists(certificate):
        return {"server": {"tls_cert": certificate, "tls_key": key}}
    if command.certs_dir is None and os.geteuid() != 0 and _has_mount_in(_ROOT_CERTS_DIRECTORY):
        raise ConfigurationError(
            "the server does not have permission to read the TLS certificates mounted at "
            f"{_ROOT_CERTS_DIRECTORY}. Only root can access that path, so mount the certificates "
            "at /certs instead and add --certs-dir /certs. If you do not use TLS, remove the "
            "mount"
        )
    return {}


def _has_mount_in(directory: str) -> bool:
    try:
        lines = Path("/proc/self/mounts").read_text(errors="replace").splitlines()
    except OSError:
        return False
    return any(f"{line.split()[1]}/".startswith(f"{directory}/") for line in lines)


def _plain_settings(variables: Variables, warnings: list[str]) -> Iterator[tuple[str, Values]]:
    """Yields a source for each variable that maps directly to one Rucket setting.

    An invalid value is left out. A list without valid entries is empty, because the default for
    the CORS origins would allow more than the operator intended.
    """
    for section, key, is_list, names in (
        ("server", "region", False, ("MINIO_SITE_REGION", "MINIO_REGION", "MINIO_REGION_NAME")),
        ("server", "domains", True, ("MINIO_DOMAIN",)),
        ("server", "cors_origins", True, ("MINIO_API_CORS_ALLOW_ORIGIN",)),
        ("server", "public_url", False, ("MINIO_SERVER_URL",)),
        ("console", "public_url", False, ("MINIO_BROWSER_REDIRECT_URL",)),
    ):
        name, text = variables.first(*names)
        valid = []
        for item in filter(None, map(str.strip, text.split(",") if is_list else [text])):
            try:
                table = ServerSettings if section == "server" else ConsoleSettings
                table.model_validate({key: [item] if is_list else item})
            except ValidationError as error:
                # A URL may contain a password, and the message may repeat the URL.
                reason = (
                    "use a URL such as https://example.com" if "URL" in name else _reason(error)
                )
                warnings.append(f"A value of {name} is ignored: {reason}.")
            else:
                valid.append(item)
        if valid or (name and is_list):
            value = valid if is_list else valid[0]
            yield f"the environment variable {name}", {section: {key: value}}


def _reason(error: ValidationError) -> str:
    return error.errors()[0]["msg"].removeprefix("Value error, ")


def _compression(variables: Variables, warnings: list[str]) -> list[tuple[str, Values]]:
    """Returns the sources for compression. As in MinIO, an invalid value leaves it off."""
    try:
        return [*minio_compression(variables.first)]
    except ValueError as error:
        warnings.append(f"MinIO's compression variables are ignored: {error}.")
        return []


def _stale_uploads(variables: Variables, warnings: list[str]) -> Iterator[tuple[str, Values]]:
    """Yields the settings for abandoned uploads, which the lifecycle job removes."""
    for key, suffix in (("idle_upload_s", "EXPIRY"), ("interval_s", "CLEANUP_INTERVAL")):
        name, text = variables.first(f"MINIO_API_STALE_UPLOADS_{suffix}")
        if not name:
            continue
        seconds = parse_quantity(key, text)
        if not isinstance(seconds, int | float) or not seconds:
            warnings.append(
                f"{name} is ignored: the value must be a positive duration with a unit, such as "
                f"30m or 24h, not {text!r}."
            )
            continue
        if key == "interval_s":  # A long interval must not delay lifecycle rules.
            seconds = min(seconds, _CLEANUP_INTERVAL_S_MAX)
        try:
            LifecycleSettings.model_validate({key: seconds})
        except ValidationError as error:
            warnings.append(f"{name} is ignored: {_reason(error)} (in seconds).")
            continue
        yield f"the environment variable {name}", {"storage": {"lifecycle": {key: seconds}}}


def _require_credentials(
    sources: Sequence[tuple[str, Values]], defaults: Sequence[tuple[str, Values]]
) -> None:
    if not load_settings(None, _WITHOUT_LISTENERS, sources, defaults).auth.has_configured_secret:
        raise ConfigurationError(
            "the root user has no credentials. Set MINIO_ROOT_USER and MINIO_ROOT_PASSWORD. Unlike "
            "MinIO, Rucket does not fall back to minioadmin"
        )


def _load(sources: list[tuple[str, Values]], drives: _Drives) -> Settings:
    """Loads the settings and picks a metrics port that avoids the S3 and console ports."""
    _require_credentials(sources, drives.defaults)
    settings = load_settings(None, {"metrics": {"enabled": False}}, sources, drives.defaults)
    api_port = settings.server.bind_address.port
    used_ports = {_CONSOLE_PORT, api_port}
    if settings.console.enabled:
        used_ports.add(settings.console_address.port)
    if settings.metrics.port is None or settings.metrics.port in used_ports:
        candidates = (api_port + step for step in (2, 3, 4, -2, -3, -4))
        port = next(each for each in candidates if each not in used_ports and each <= PORT_MAX)
        sources = [
            *sources,
            ("MinIO's defaults", {"metrics": {"port": drives.metrics_port or port}}),
        ]
    return load_settings(None, {"cluster": {"node_id": drives.node_id}}, sources, drives.defaults)


# --- Buckets
def _with_buckets(settings: Settings, variables: Variables, warnings: list[str]) -> Settings:
    """Declares the default buckets and a bucket for each empty subdirectory."""
    if not settings.is_one_machine:  # A store with parity also starts with a failed disk.
        _check_directories(settings)
    buckets = {bucket.name: bucket for bucket in settings.declare.buckets}
    for bucket in _default_buckets(variables.get("MINIO_DEFAULT_BUCKETS"), warnings):
        is_new = buckets.setdefault(bucket.name, bucket) is bucket
        if is_new and bucket.anonymous in ("upload", "public"):
            warnings.append(
                "MINIO_DEFAULT_BUCKETS allows anyone to write and delete objects in bucket "
                f"{bucket.name}. For read-only access, change the bucket's entry to "
                f"{bucket.name}:download."
            )
    for bucket in _directory_buckets(settings, warnings):
        buckets.setdefault(bucket.name, bucket)
    declare = settings.declare.model_copy(update={"buckets": tuple(buckets.values())})
    return settings.model_copy(update={"declare": declare})


def _default_buckets(text: str, warnings: list[str]) -> Iterator[BucketDeclaration]:
    for item in re.findall(r"[^,;\s]+", text):
        name, _, access = item.partition(":")
        values = {"name": name}
        if access:  # Without a level, the bucket's policy is left to `mc anonymous set`.
            values["anonymous"] = "none" if access == "private" else access
        try:
            yield BucketDeclaration.model_validate(values)
        except ValidationError as error:
            reason = _reason(error)
            if error.errors()[0]["loc"] == ("anonymous",):
                reason = "the access level after the colon must be none, download, upload or public"
            warnings.append(f"The entry {item} of MINIO_DEFAULT_BUCKETS is ignored: {reason}.")


def _directory_buckets(settings: Settings, warnings: list[str]) -> Iterator[BucketDeclaration]:
    """Yields a bucket for each empty subdirectory, because ``mkdir`` creates a bucket in MinIO."""
    data_dir = settings.storage.data_dir
    devices = [each.path for each in settings.storage.devices]
    devices.append(Path(settings.backup.target))
    for path in sorted(data_dir.iterdir()) if file_status.is_dir(data_dir) else ():
        is_in_use = any(each.is_relative_to(path.absolute()) for each in devices)
        is_in_use |= bool(settings.is_one_machine and layout.DEVICE.subdirectory(path.name))
        if is_in_use or layout.DATA_DIRECTORY.subdirectory(path.name):
            continue
        try:
            bucket = BucketDeclaration(name=path.name)
        except ValidationError:
            continue
        if not os.path.isdir(path):  # noqa: PTH112 -- `Path.is_dir` raises for a forbidden link
            continue
        if not os.access(path, os.R_OK) or any(path.iterdir()):
            warnings.append(
                f"The directory {path} is ignored, because only empty directories become buckets. "
                "Rucket does not serve existing files. Upload them with an S3 client."
            )
            continue
        yield bucket
