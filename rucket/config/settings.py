"""The server's settings, with their limits and defaults.

`rucket.config.sources` loads the values. Every setting has an effect, and the docstring of each
section names the processes that use it. This module does not read the clock, files or environment
variables. Secrets have the type ``SecretStr``, which prints as asterisks.
"""

from __future__ import annotations

import hashlib
import ipaddress
import re
from dataclasses import fields, replace
from pathlib import Path
from typing import Annotated, Any, Final, Literal, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, PrivateAttr, SecretStr, field_validator, model_validator
from pydantic_settings import BaseSettings, PydanticBaseSettingsSource, SettingsConfigDict

from rucket.config.default_sizes import (
    WORKERS_MAX,
    MemoryShare,
    default_workers,
)
from rucket.config.profiles import SESSION_S_MAX, with_profile
from rucket.config.tables.audit import AuditSettings
from rucket.config.tables.backup import BackupSettings
from rucket.config.tables.cluster import ClusterSettings
from rucket.config.tables.console import ConsoleSettings
from rucket.config.tables.database import DatabaseSettings
from rucket.config.tables.declare import DeclareSettings
from rucket.config.tables.events import EventSettings
from rucket.config.tables.geo import GeoSettings
from rucket.config.tables.machine import MachineSettings
from rucket.config.tables.notifications import NotificationSettings
from rucket.config.tables.oidc import IssuerSettings
from rucket.config.tables.outbound import OutboundSettings
from rucket.config.tables.replication import ReplicationSettings
from rucket.config.tables.section import Section
from rucket.config.tables.storage import StorageSettings
from rucket.config.tables.tracing import TracingSettings
from rucket.model.encoding.bind_address import BindAddress, parse_bind_address, parse_host
from rucket.model.encoding.client_address import is_loopback_name
from rucket.model.names import REGION_NAME
from rucket.service.context import DEFAULT_API_BEHAVIOR, ApiBehavior, ConfiguredUser
from rucket.service.data.upload_memory import BODY_MEMORY_BYTES_MAX
from rucket.validation.weak_secrets import is_weak_secret

ENVIRONMENT_PREFIX: Final = "RUCKET__"
ENVIRONMENT_DELIMITER: Final = "__"

DEFAULT_ACCESS_KEY_ID: Final = "rucket"

ROOT_USER_NAME: Final = "root"

SECRET_LENGTH_MAX: Final = 128

GATEWAY_DRAIN_SHARE: Final = 0.6
"""The fraction of `server.shutdown_timeout_s` that is available to requests in flight. The rest is
reserved for stopping the gateways, the maintenance process and the node.
"""

_DOMAIN_LABEL = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
_ORIGIN = re.compile(r"([a-z*][a-z0-9+.*-]*://|(?=\*))[a-z0-9*?._:\[\]-]+|null")
_DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_USER_NAME = re.compile(r"[A-Za-z0-9_+=,.@-]{1,64}")
_ACCESS_KEY_ID = re.compile(r"[A-Za-z0-9_.-]{3,128}")
_SECRET = re.compile(r"[!-~]([ -~]*[!-~])?")
_CANONICAL_ID = re.compile(r"[0-9a-f]{64}")
_SEALING_KEY = re.compile(r"[0-9a-fA-F]{64}")
_EMAIL = re.compile(r"[^@\s]+@[^@\s]+")


def canonical_id_of(user_name: str) -> str:
    """Returns the default canonical ID for a user, which is the same on every start."""
    return hashlib.sha256(f"rucket:{user_name}".encode()).hexdigest()


def _region(text: str) -> str:
    if REGION_NAME.fullmatch(text) is None:
        raise ValueError(f"{text!r} is not a region name. Use a-z, 0-9 and -, as in us-east-1")
    return text


def _domain(text: str) -> str:
    lower = text.lower()
    if not all(_DOMAIN_LABEL.fullmatch(label) for label in lower.split(".")):
        raise ValueError(
            f"{text!r} is not a domain name. Do not include a scheme, port or wildcard"
        )
    return lower


Domains = tuple[Annotated[str, AfterValidator(_domain)], ...]


def _origin(text: str) -> str:
    origin = text.removesuffix("/").lower()
    if _ORIGIN.fullmatch(origin) is None:
        raise ValueError(
            f"{text!r} is not an origin. Use a scheme and a host without a path, such as "
            "https://app.example.com, or * for all origins"
        )
    return origin


def _network(text: str) -> str:
    try:
        return str(ipaddress.ip_network(text))
    except ValueError as error:
        raise ValueError(
            f"{error}. Use a network such as 10.0.0.0/8 or a single address"
        ) from error


def _public_url(text: str) -> str:
    parts = urlsplit(text.removesuffix("/").lower())
    port = _DEFAULT_PORTS.get(parts.scheme)
    is_server = parts.hostname and parts.port != 0 and "@" not in parts.netloc
    if text and (port is None or not is_server or any(parts[2:])):
        raise ValueError(
            f"{text!r} is not a server URL. Use a URL without a path, such as "
            "https://s3.example.com"
        )
    return parts.geturl().removesuffix(f":{port}")  # match the Host header that clients send


def _user_name(text: str) -> str:
    if _USER_NAME.fullmatch(text) is None:
        raise ValueError(
            f"{text!r} is not a valid user name. Use 1 to 64 characters from A-Z a-z 0-9 _ + = , "
            ". @ -"
        )
    return text


def _access_key_id(text: str) -> str:
    if _ACCESS_KEY_ID.fullmatch(text) is None:
        # Do not echo the value, because users sometimes swap the access key and the secret.
        raise ValueError(
            "the value is not a valid access key. Use 3 to 128 characters from A-Z a-z 0-9 _ . -"
        )
    return text


def _secret(secret: SecretStr) -> SecretStr:
    if not 1 <= len(secret) <= SECRET_LENGTH_MAX:
        raise ValueError(
            f"the secret has {len(secret)} characters, but must be between 1 and "
            f"{SECRET_LENGTH_MAX} characters long"
        )
    if _SECRET.fullmatch(secret.get_secret_value()) is None:
        raise ValueError(
            "a secret must consist of printable ASCII characters without a leading or trailing "
            "space, because clients handle other characters inconsistently"
        )
    return secret


def _canonical_id(text: str) -> str:
    if text and _CANONICAL_ID.fullmatch(text) is None:
        raise ValueError("a canonical ID must be 64 hexadecimal digits in lower case")
    return text


def _sealing_key(key: SecretStr) -> SecretStr:
    if _SEALING_KEY.fullmatch(key.get_secret_value()) is None:
        raise ValueError(
            "a sealing key must be 64 hexadecimal digits. Generate a key with `openssl rand "
            "-hex 32`"
        )
    return key


def _email(text: str) -> str:
    if text and _EMAIL.fullmatch(text) is None:
        raise ValueError(f"{text!r} is not an e-mail address")
    return text


_PORT_MAX = 65535


class ServerSettings(Section):
    """``[server]``.

    The supervisor uses `workers` and `shutdown_timeout_s`, and probes `bind`. Each gateway process
    uses the remaining settings for its HTTP server, its `ServiceSettings` and its `UploadMemory`.

    Attributes:
        bind: host and port for the S3 and admin APIs.
        workers: number of gateway processes. Default: one for each core that the container may use,
            and at most one for each 256 MiB of its memory beyond the first 192 MiB.
        profile: ``minio`` changes the defaults of other settings to suit
            applications that were written for MinIO. Explicit values take precedence.
            ``rucket server`` selects this profile.
        dual_stack: accept both IPv4 and IPv6 clients if the S3 API or the console listens on
            ``0.0.0.0`` or ``[::]``. ``rucket server`` enables this setting.
        region: name of the region, which clients use to sign requests.
        any_region: accept signatures for any region name, and create a bucket in this region if a
            request names an unknown region.
        cors_origins: origins from which browsers may send any request to a bucket that has no CORS
            rules, such as ``https://app.example.com``, ``https://*.example.com`` or ``*``. Requests
            still need their usual permissions. Leave empty to allow no origin, as S3 does.
        domains: domains for virtual-hosted requests. With ``s3.example.com``, the host
            ``photos.s3.example.com`` addresses the bucket photos.
        custom_domains: host names that are also bucket names. With ``media.example.org``, that host
            addresses the bucket media.example.org. Path-style requests do not work on these hosts.
        website_domains: domains for bucket websites. With ``s3-website.example.com``, the host
            ``photos.s3-website.example.com`` serves the website of the bucket photos.
        custom_website_domains: host names that serve the website of the bucket with the same name,
            such as ``www.example.org``.
        public_url: public URL of a server behind a TLS-terminating proxy, such as
            ``https://s3.example.com``. It is used for URLs in responses. Not needed if the proxy is
            in `proxy_networks` and reports the scheme.
        admin_networks: networks that may use the admin API and admin actions, including imports,
            such as ``10.0.0.0/8``. Other clients get 403. Leave empty to allow all networks.
            Requests through a proxy are checked against the proxy's address, unless the proxy is in
            `proxy_networks`.
        proxy_networks: networks of trusted proxies. They report the client's address, scheme and
            TLS version in ``X-Forwarded-*`` headers or in a PROXY protocol header (version 1 or 2).
            These values are used for policies, SSE-C, URLs in responses, `admin_networks` and logs.
            Every proxy in these networks must send them, or its clients could forge them. Leave
            empty to trust no proxy.
        shutdown_timeout_s: maximum duration of a shutdown. Unfinished requests are then aborted.
        max_connections: maximum open connections per worker, including TLS handshakes. Additional
            connections get 503 SlowDown and are closed.
        max_header_size_bytes: maximum size of the request line and headers. Larger requests get
            431.
        header_timeout_s: timeout for a PROXY header, a TLS handshake, the request headers, and the
            idle time between requests. The connection is closed when it expires.
        body_idle_timeout_s: maximum time that a client may stall. A stalled upload gets 400
            RequestTimeout, and a stalled download is disconnected.
        body_bytes_per_s_min: minimum average upload rate after the first `body_idle_timeout_s`.
            Slower uploads get 400 RequestTimeout.
        requests_in_flight_max: maximum concurrent requests per worker. Additional requests get 503
            SlowDown with ``Retry-After``. A single user can take 29/32 of them. The rest is kept
            for other users and administrators.
            The default is lower if a worker has less than 1 GiB of the container's memory.
        max_body_size_bytes: maximum size of a request body. Larger bodies get 400 EntityTooLarge.
        body_memory_bytes_max: memory per worker for large uploads and erasure-coded downloads, in
            addition to a few hundred KiB per request. When it is exhausted, data is transferred in
            smaller chunks, and archives and documents larger than 128 KiB get 503 SlowDown. Their
            parsed contents count too, and each user gets a fair share. The default is
            lower if a worker has less than 1 GiB of the container's memory.
        aws_bucket_defaults: the Amazon S3 defaults that new buckets get. By default, ACLs are
            disabled (``BucketOwnerEnforced``) and public access is blocked. ``true`` also blocks
            SSE-C. With ``false``, new buckets accept ACLs and have no public access block, so
            another account that may upload can also publish its uploads. Existing buckets do not
            change.
        ignore_acls: create buckets that accept and ignore ACLs, as MinIO does. The owner of such a
            bucket owns all its objects. Existing buckets do not change.
        strip_leading_slashes: create buckets in which the key ``/a`` addresses the object ``a``, as
            on MinIO. Existing buckets do not change.
        expire_uploads: create buckets that abort multipart uploads after they have been idle for
            `storage.lifecycle.idle_upload_s`. Existing buckets do not change.
        filter_bucket_list: let users without ``s3:ListAllMyBuckets`` list the buckets for which
            they have ``s3:ListBucket`` or ``s3:GetBucketLocation``.
        placeholder_roles: treat an STS request as having no role if its ``RoleArn`` does not name
            an account on this server.
        max_session_s: maximum duration of a session from ``AssumeRole`` without a role.
        require_lock_checksums: refuse an upload with Object Lock unless it has ``Content-MD5`` or
            another checksum, as S3 does.
        idempotent_aborts: respond to ``AbortMultipartUpload`` with 204 instead of ``NoSuchUpload``
            if the upload has already ended, as MinIO does.
        minio_tagging_status: respond to ``PutBucketTagging`` with 200 instead of 204, which
            MinIO's JavaScript SDK requires.
        minio_documents: accept bucket policies, lifecycle rules and other bucket settings in
            MinIO's dialect, and give them MinIO's meaning.
        tls_cert: certificate chain in PEM format. Setting it enables TLS. The certificate and key
            are reloaded when their files change.
        tls_key: unencrypted private key for the certificate, in PEM format.
        cache_percent: size of the caches for metadata, responses and the Raft log, as a
            percentage of their full size. The default is lower if the container has little memory.
    """

    bind: str = "127.0.0.1:9000"
    workers: int = Field(default_factory=default_workers, ge=1, le=WORKERS_MAX)
    profile: Literal["s3", "minio"] = "s3"
    dual_stack: bool = False
    region: Annotated[str, AfterValidator(_region)] = "us-east-1"
    any_region: bool = DEFAULT_API_BEHAVIOR.any_region
    cors_origins: tuple[Annotated[str, AfterValidator(_origin)], ...] = ()
    domains: Domains = ("s3.localhost",)
    custom_domains: Domains = ()
    website_domains: Domains = ("s3-website.localhost",)
    custom_website_domains: Domains = ()
    public_url: Annotated[str, AfterValidator(_public_url)] = ""
    admin_networks: tuple[Annotated[str, AfterValidator(_network)], ...] = ()
    proxy_networks: tuple[Annotated[str, AfterValidator(_network)], ...] = ()
    shutdown_timeout_s: float = Field(default=15.0, ge=1, le=3600)
    max_connections: int = Field(default=4096, ge=1, le=1_000_000)
    max_header_size_bytes: int = Field(default=64 * 1024, ge=8 * 1024, le=1024 * 1024)
    header_timeout_s: float = Field(default=30.0, ge=0.1, le=3600)
    body_idle_timeout_s: float = Field(default=60.0, ge=0.1, le=3600)
    body_bytes_per_s_min: int = Field(default=1024, ge=1, le=1024**3)
    requests_in_flight_max: int = Field(default=512, ge=1, le=100_000)
    max_body_size_bytes: int = Field(default=5 * 1024**3, ge=1024, le=5 * 1024**3)
    body_memory_bytes_max: int = Field(default=BODY_MEMORY_BYTES_MAX, ge=16 * 1024**2, le=1024**4)
    aws_bucket_defaults: bool | None = None
    ignore_acls: bool = DEFAULT_API_BEHAVIOR.ignore_acls
    strip_leading_slashes: bool = DEFAULT_API_BEHAVIOR.strip_leading_slashes
    expire_uploads: bool = DEFAULT_API_BEHAVIOR.expire_uploads
    filter_bucket_list: bool = DEFAULT_API_BEHAVIOR.filter_bucket_list
    placeholder_roles: bool = DEFAULT_API_BEHAVIOR.placeholder_roles
    max_session_s: int = Field(default=DEFAULT_API_BEHAVIOR.max_session_s, ge=900, le=SESSION_S_MAX)
    require_lock_checksums: bool = DEFAULT_API_BEHAVIOR.require_lock_checksums
    idempotent_aborts: bool = DEFAULT_API_BEHAVIOR.idempotent_aborts
    minio_tagging_status: bool = DEFAULT_API_BEHAVIOR.minio_tagging_status
    minio_documents: bool = DEFAULT_API_BEHAVIOR.minio_documents
    tls_cert: Path | None = None
    tls_key: Path | None = None
    cache_percent: int = Field(default=100, ge=1, le=100)

    @field_validator("bind")
    @classmethod
    def _check_bind(cls, text: str) -> str:
        return str(parse_bind_address(text))

    _memory_share: MemoryShare | None = PrivateAttr(None)

    @property
    def api_behavior(self) -> ApiBehavior:
        """The settings that choose between the behaviors of S3 and MinIO."""
        return ApiBehavior(**{each.name: getattr(self, each.name) for each in fields(ApiBehavior)})

    @property
    def memory_share(self) -> MemoryShare:
        """The processes with which the workers share the memory limit."""
        return self._memory_share or MemoryShare(self.workers)

    def for_node(self, workers: int, share: MemoryShare) -> ServerSettings:
        """Returns the settings for one of a machine's nodes, which all share one memory limit."""
        node = self.model_copy(update={"workers": workers})
        node._memory_share = share  # noqa: SLF001
        node._fit_memory()  # noqa: SLF001
        return node

    def with_peers(self, region_count: int, *, is_cluster: bool) -> ServerSettings:
        """Returns settings whose defaults leave memory for transfers to other nodes and regions."""
        server = self.model_copy()
        share = self.memory_share._replace(peer_region_count=region_count, is_cluster=is_cluster)
        server._memory_share = share  # noqa: SLF001
        server._fit_memory()  # noqa: SLF001
        return server

    def _fit_memory(self) -> None:
        fitters = {
            "body_memory_bytes_max": self.memory_share.buffer_bytes,
            "requests_in_flight_max": self.memory_share.requests_in_flight,
            "cache_percent": self.memory_share.cache_percent,
        }
        for name, fit in fitters.items():
            if name not in self.model_fields_set:  # The model is frozen, so `setattr` would fail.
                object.__setattr__(self, name, fit(getattr(self, name)))

    @model_validator(mode="after")
    def _fit_default_memory(self) -> Self:
        self._fit_memory()
        return self

    @model_validator(mode="after")
    def _check_hosts(self) -> Self:
        names = ("domains", "custom_domains", "website_domains", "custom_website_domains")
        seen: dict[str, str] = {}
        for name in names:
            for host in getattr(self, name):
                if seen.setdefault(host, name) != name:
                    raise ValueError(
                        f"{host} is listed in both {seen[host]} and {name}. Remove it from one of "
                        "the two lists"
                    )
        return self

    @model_validator(mode="after")
    def _check_tls(self) -> Self:
        if (self.tls_cert is None) != (self.tls_key is None):
            missing = "tls_cert" if self.tls_cert is None else "tls_key"
            raise ValueError(f"{missing} is missing: TLS needs tls_cert and tls_key")
        return self

    @property
    def bind_address(self) -> BindAddress:
        """The parsed value of `bind`."""
        return parse_bind_address(self.bind)

    @property
    def gateway_drain_timeout_s(self) -> float:
        """The time allowed for requests in flight during shutdown."""
        return self.shutdown_timeout_s * GATEWAY_DRAIN_SHARE

    @property
    def endpoint(self) -> str:
        """The URL for clients on this machine."""
        scheme = "http" if self.tls_cert is None else "https"
        return f"{scheme}://{self.bind_address.endpoint_host}:{self.bind_address.port}"


class UserSettings(Section):
    """``[[auth.users]]``. Used by the gateway processes.

    Attributes:
        name: user name, with 1 to 64 characters from ``A-Z a-z 0-9 _ + = , . @ -``
        access_key: access key, with 3 to 128 characters from ``A-Z a-z 0-9 _ . -``
        secret_key: secret key, with up to 128 printable ASCII characters and no leading or trailing
            space. A secret with fewer than 8 characters is weak (see `auth.allow_weak_keys`).
        canonical_id: canonical ID for ACLs, as 64 hexadecimal digits. Default: derived from the
            name. It is required if an earlier user with this name was removed.
        display_name: display name in S3 responses. Default: the user name.
        email: email address, which must be unique among users.
    """

    name: Annotated[str, AfterValidator(_user_name)]
    access_key: Annotated[str, AfterValidator(_access_key_id)]
    secret_key: Annotated[SecretStr, AfterValidator(_secret)]
    canonical_id: Annotated[str, AfterValidator(_canonical_id)] = ""
    display_name: str = Field(default="", max_length=128)
    email: Annotated[str, AfterValidator(_email)] = ""

    def to_user(self) -> ConfiguredUser:
        """Converts these settings to a `ConfiguredUser`."""
        return ConfiguredUser(
            name=self.name,
            canonical_id=self.canonical_id or canonical_id_of(self.name),
            display_name=self.display_name or self.name,
            email=self.email,
            access_key_id=self.access_key,
            secret_access_key=self.secret_key.get_secret_value(),
            has_derived_id=not self.canonical_id,
        )


class AuthSettings(Section):
    """``[auth]``. Used by the gateway processes.

    Attributes:
        access_key: access key of the root user, who may use the whole admin API.
        secret_key: secret key of the root user. Default: a generated secret, which
            ``rucket credentials`` prints. Regions must set this value.
        allow_weak_keys: accept weak keys from any client, although anyone can guess them. A key in
            ``[auth]`` is weak if its secret has fewer than 8 characters or is a publicly known
            default. Otherwise, a weak key works only for requests from loopback that no proxy has
            forwarded.
        users: additional users.
        issuers: OpenID Connect issuers whose tokens can be exchanged for temporary credentials.
        sealing_key: key that encrypts stored secrets, as 64 hexadecimal digits. Default: a key file
            in the data directory.
    """

    access_key: Annotated[str, AfterValidator(_access_key_id)] = DEFAULT_ACCESS_KEY_ID
    secret_key: Annotated[SecretStr, AfterValidator(_secret)] = Field(
        default=SecretStr(""), validate_default=False
    )
    allow_weak_keys: bool = False
    users: tuple[UserSettings, ...] = ()
    issuers: tuple[IssuerSettings, ...] = ()
    sealing_key: Annotated[SecretStr, AfterValidator(_sealing_key)] | None = None
    _is_sealing_key_generated: bool = PrivateAttr(default=False)
    _is_secret_generated: bool = PrivateAttr(default=False)

    @model_validator(mode="after")
    def _check_issuers(self) -> Self:
        urls = [issuer.url for issuer in self.issuers]
        if repeated := sorted({url for url in urls if urls.count(url) > 1}):
            raise ValueError(f"the issuer {repeated[0]} is listed twice")
        return self

    @model_validator(mode="after")
    def _check_users(self) -> Self:
        users = self.configured_users()
        for field_name, values in (
            ("name", [user.name for user in users]),
            ("access_key", [user.access_key_id for user in users]),
            ("canonical_id", [user.canonical_id for user in users]),
            ("email", [user.email for user in users if user.email]),
        ):
            repeated = sorted({value for value in values if values.count(value) > 1})
            if repeated:
                raise ValueError(
                    f"two users have the same {field_name}: {repeated[0]!r}. The value must be "
                    "unique among all users, including the root user, who is named "
                    f"{ROOT_USER_NAME!r}"
                )
        return self

    def with_generated_sealing_key(self, key: str) -> Self:
        """Returns settings with a key that Rucket has stored, unless the operator has set a key."""
        if self.sealing_key is not None or not key:
            return self
        settings = self.model_copy(update={"sealing_key": SecretStr(key)})
        settings._is_sealing_key_generated = True  # noqa: SLF001
        return settings

    @property
    def operator_has_sealing_key(self) -> bool:
        """Whether the operator has set the sealing key. Otherwise, a backup must contain it."""
        return self.sealing_key is not None and not self._is_sealing_key_generated

    @property
    def sealing_key_bytes(self) -> bytes | None:
        """The decoded value of `sealing_key`."""
        return (
            None if self.sealing_key is None else bytes.fromhex(self.sealing_key.get_secret_value())
        )

    def with_generated_secret(self, secret: str) -> Self:
        """Returns settings with a generated root secret, unless the operator has set a secret."""
        if self.has_configured_secret or not secret:
            return self
        settings = self.model_copy(update={"secret_key": SecretStr(secret)})
        settings._is_secret_generated = True  # noqa: SLF001
        return settings

    @property
    def has_configured_secret(self) -> bool:
        """Whether the operator has set `secret_key`. Otherwise, it is generated or still empty."""
        return bool(self.secret_key) and not self._is_secret_generated

    def configured_users(self) -> tuple[ConfiguredUser, ...]:
        """Returns the configured users, starting with the root user."""
        root = ConfiguredUser(
            name=ROOT_USER_NAME,
            canonical_id=canonical_id_of(ROOT_USER_NAME),
            display_name=ROOT_USER_NAME,
            email="",
            access_key_id=self.access_key,
            secret_access_key=self.secret_key.get_secret_value(),
            is_root=True,
        )
        users = (root, *(user.to_user() for user in self.users))
        return tuple(replace(it, is_local_only=self._is_local_only(it)) for it in users)

    def _is_local_only(self, user: ConfiguredUser) -> bool:
        secret = user.secret_access_key
        return bool(secret) and is_weak_secret(secret) and not self.allow_weak_keys


class MetricsSettings(Section):
    """``[metrics]``. Used by the maintenance process. The supervisor checks that the port is free.

    Attributes:
        enabled: serve Prometheus metrics at ``/metrics``.
        bind: host address for the metrics endpoint.
        port: port for the metrics endpoint. Default: the S3 port plus 1, or plus 2 if the
            console uses that port.
    """

    enabled: bool = True
    bind: Annotated[str, AfterValidator(parse_host)] = "127.0.0.1"
    port: int | None = Field(default=None, ge=1, le=65535)


class LoggingSettings(Section):
    """``[logging]``. Used by every process. Only the gateways use `log_requests`.

    Attributes:
        level: lowest level that is logged.
        format: ``pretty`` for human-readable lines, or ``json`` for a JSON object per line.
        log_requests: log a line for each request.
    """

    level: Literal["debug", "info", "warning", "error"] = "info"
    format: Literal["pretty", "json"] = "pretty"
    log_requests: bool = True


class JobsSettings(Section):
    """``[jobs]``. Used by the maintenance process.

    Attributes:
        max_bytes_per_s: maximum combined rate of compaction, draining, scrubbing, checkpoints,
            replica repair, rebalancing and re-encoding. Use it to reserve disk and network
            bandwidth for requests. Each job also has its own limit. 0 means no combined limit.
    """

    max_bytes_per_s: int = Field(default=0, ge=0, le=1 << 40)


class Settings(BaseSettings):
    """All settings of a server."""

    model_config = SettingsConfigDict(
        extra="forbid",
        frozen=True,
        hide_input_in_errors=True,
        env_prefix=ENVIRONMENT_PREFIX,
        env_nested_delimiter=ENVIRONMENT_DELIMITER,
    )

    server: ServerSettings = Field(default_factory=ServerSettings)
    storage: StorageSettings = Field(default_factory=StorageSettings)
    machine: MachineSettings = Field(default_factory=MachineSettings)
    auth: AuthSettings = Field(default_factory=AuthSettings)
    console: ConsoleSettings = Field(default_factory=ConsoleSettings)
    metrics: MetricsSettings = Field(default_factory=MetricsSettings)
    logging: LoggingSettings = Field(default_factory=LoggingSettings)
    events: EventSettings = Field(default_factory=EventSettings)
    notifications: NotificationSettings = Field(default_factory=NotificationSettings)
    audit: AuditSettings = Field(default_factory=AuditSettings)
    replication: ReplicationSettings = Field(default_factory=ReplicationSettings)
    cluster: ClusterSettings = Field(default_factory=ClusterSettings)
    database: DatabaseSettings = Field(default_factory=DatabaseSettings)
    geo: GeoSettings = Field(default_factory=GeoSettings)
    backup: BackupSettings = Field(default_factory=BackupSettings)
    jobs: JobsSettings = Field(default_factory=JobsSettings)
    outbound: OutboundSettings = Field(default_factory=OutboundSettings)
    tracing: TracingSettings = Field(default_factory=TracingSettings)
    declare: DeclareSettings = Field(default_factory=DeclareSettings)

    @classmethod
    def settings_customise_sources(
        cls,
        settings_cls: type[BaseSettings],  # noqa: ARG003 -- the base class gives the signature
        init_settings: PydanticBaseSettingsSource,
        env_settings: PydanticBaseSettingsSource,  # noqa: ARG003
        dotenv_settings: PydanticBaseSettingsSource,  # noqa: ARG003
        file_secret_settings: PydanticBaseSettingsSource,  # noqa: ARG003
    ) -> tuple[PydanticBaseSettingsSource, ...]:
        """Uses only constructor arguments, because `rucket.config.sources` reads the
        environment.
        """
        return (init_settings,)

    @model_validator(mode="before")
    @classmethod
    def _apply_profile(cls, values: Any) -> Any:
        return with_profile(values) if isinstance(values, dict) else values

    @model_validator(mode="after")
    def _check_exposure(self) -> Self:
        address = self.server.bind_address
        if not address.is_loopback:
            self._refuse_weak_keys(f"server.bind is {address}")
        if url := self.unrecognized_proxy_url:
            self._refuse_weak_keys(f"the public URL is {url}")
        if self.metrics.enabled and self.metrics_address.overlaps(address):
            raise ValueError(f"server.bind and metrics.port both use port {address.port}")
        return self

    def _refuse_weak_keys(self, exposure: str) -> None:
        for user in self.auth.configured_users():
            if user.is_local_only:
                name = "auth.secret_key" if user.is_root else f"the secret of user {user.name}"
                raise ValueError(
                    f"{exposure}, which is reachable from other machines, but {name} is short or "
                    "publicly known. Choose another secret, such as the result of `openssl rand "
                    "-hex 20`. To let anyone who guesses the secret use it, set "
                    f"auth.allow_weak_keys ({ENVIRONMENT_PREFIX}AUTH__ALLOW_WEAK_KEYS=true)"
                )

    @model_validator(mode="after")
    def _check_console(self) -> Self:
        if not self.console.enabled:
            return self
        address = self.console_address
        if not address.is_loopback:
            self._refuse_weak_keys(f"console.bind is {address}")
        used_addresses = {"server.bind": self.server.bind_address}
        if self.metrics.enabled:
            used_addresses["metrics.port"] = self.metrics_address
        for name, other in used_addresses.items():
            if address.overlaps(other):
                raise ValueError(f"console.bind and {name} both use port {address.port}")
        oidc = self.console.oidc
        issuer = next((each for each in self.auth.issuers if each.url == oidc.issuer), None)
        if oidc.issuer and (issuer is None or oidc.client_id not in issuer.audiences):
            raise ValueError(
                f"console.oidc needs an entry in auth.issuers with the URL {oidc.issuer} and the "
                f"audience {oidc.client_id}"
            )
        return self

    @model_validator(mode="after")
    def _check_cluster(self) -> Self:
        if not self.cluster.is_enabled:
            if self.database.is_enabled:
                raise ValueError(
                    "database.url needs a cluster: set cluster.peers or cluster.discover"
                )
            if self.storage.old_devices:
                raise ValueError(
                    "storage.old_devices applies only to a cluster node. Remove the setting. A "
                    "machine with parity finds its old disks among machine.disks"
                )
            return self
        if not self.storage.sync.is_always:
            raise ValueError("storage.sync is not supported in a cluster: remove the setting")
        return self

    @model_validator(mode="after")
    def _check_machine(self) -> Self:
        conflict = "storage.devices" if self.storage.devices else self.parity_conflict
        if self.is_one_machine and conflict:
            raise ValueError(
                f"machine.disks cannot be combined with {conflict}. Remove one setting"
            )
        return self

    @property
    def unrecognized_proxy_url(self) -> str:
        """A public URL that reveals a proxy whose requests may look like local requests, if any."""
        urls = [self.server.public_url, self.console.public_url if self.console.enabled else ""]
        remote = (url for url in urls if url and not is_loopback_name(urlsplit(url).hostname or ""))
        return "" if self.server.proxy_networks else next(remote, "")

    @property
    def is_one_machine(self) -> bool:
        """Whether these are the settings of one machine with parity, or of one of its nodes."""
        return bool(self.machine.disks)

    @property
    def parity_conflict(self) -> str:
        """Names a setting that one machine with parity does not support, if there is one."""
        if self.cluster.is_enabled:
            return "cluster.peers or cluster.discover"
        return "" if self.storage.sync.is_always else "storage.sync"

    @model_validator(mode="after")
    def _reserve_memory_for_peers(self) -> Self:
        region_count = len(self.geo.regions) - 1 if self.geo.is_enabled else 0
        if region_count or self.cluster.is_enabled:
            server = self.server.with_peers(region_count, is_cluster=self.cluster.is_enabled)
            object.__setattr__(self, "server", server)  # The model is frozen.
        return self

    @model_validator(mode="after")
    def _check_geo(self) -> Self:
        problem = self.geo.problem(self.server.region)
        if problem:
            raise ValueError(problem)
        if not self.geo.is_enabled:
            return self
        region = self.server.region
        address = self.region_address
        used_addresses = {"server.bind": self.server.bind_address}
        if self.metrics.enabled:
            used_addresses["metrics.port"] = self.metrics_address
        if self.console.enabled:
            used_addresses["console.bind"] = self.console_address
        for name, other in used_addresses.items():
            if address.overlaps(other):
                raise ValueError(
                    f"{name} uses port {address.port}, but geo.regions assigns the same port to "
                    f"region {region}. Change one of the two ports"
                )
        return self

    @property
    def region_address(self) -> BindAddress:
        """The address on which this node listens for other regions."""
        return self.geo.bind_address(self.server.region, self.server.bind_address.host)

    @property
    def metrics_address(self) -> BindAddress:
        """The address of the metrics endpoint."""
        s3_port = self.server.bind_address.port
        step = 1 if s3_port < _PORT_MAX else -1
        if self.console.enabled and self.console_address.port == s3_port + step:
            step = 2 if s3_port + 2 <= _PORT_MAX else -2
        return BindAddress(self.metrics.bind, self.metrics.port or s3_port + step)

    @property
    def console_address(self) -> BindAddress:
        """The address of the web console."""
        return self.console.address(self.server.bind_address)

    @property
    def console_url(self) -> str:
        """The URL of the web console: its public URL, or the URL for a browser on this machine."""
        scheme = "http" if self.server.tls_cert is None else "https"
        address = self.console_address
        return self.console.public_url or f"{scheme}://{address.endpoint_host}:{address.port}"

    def with_encryption_keys(self) -> Settings:
        """Returns a copy of the settings with the keys loaded from `storage.encryption.key_file`.

        Raises:
            ConfigurationError: the key file is unusable.
        """
        encryption = self.storage.encryption.with_key_file()
        storage = self.storage.model_copy(update={"encryption": encryption})
        return self.model_copy(update={"storage": storage})
