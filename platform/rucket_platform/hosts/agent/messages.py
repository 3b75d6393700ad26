"""The operations of the agent, with the types of their requests and responses.

The agent is sent with every request, so both sides always have the same version of these types.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Literal, NotRequired, TypedDict

from rucket_platform.substrates.site_files import Claim, Finding, FoundMasterKeys, MasterKey

if TYPE_CHECKING:
    from collections.abc import Sequence


Owner = dict[str, str]
"""The `stack`, `region` and `node` that a host belongs to."""


class Refused(Exception):
    """The host cannot perform the operation. The message gives the reason."""


@dataclass(frozen=True)
class Operation[Request, Response]:
    """A type of request that the agent handles.

    Attributes:
        name: The operation's name on the wire.
        is_read_only: Whether the operation may run while another operation changes the host.
        program: The module whose `main` handles the operation.
    """

    name: str
    is_read_only: bool = False
    program: str = "rucket_platform.hosts.agent.main"


class Empty(TypedDict):
    """The response to an operation that returns no data."""


class OwnerRequest(TypedDict):
    """A request that contains only the identity of the node expected on the host."""

    owner: Owner


class Directory(TypedDict):
    """A directory that a node writes to.

    Attributes:
        role: The data directory, an additional blob device, or the target of scheduled
            backups.
        allow_root_disk: Whether the stack file allows the directory to be on the root disk.
        is_bind_mounted: Whether the unit bind-mounts the directory because its parent is hidden.
    """

    path: str
    role: Literal["data", "blobs", "backup"]
    allow_root_disk: bool
    is_bind_mounted: bool


class FactsRequest(TypedDict):
    """The ports and directories that the host's node will use."""

    ports: list[int]
    data_dir: str
    directories: NotRequired[list[Directory]]


class Facts(TypedDict):
    """A host's system properties and deployment state.

    Attributes:
        free_bytes: The free space in the releases directory and the data directory, in that order.
        release: The most recent release that started successfully.
        disk_problems: Reasons why the node must not start, such as a disk that is not mounted.
        disk_warnings: Directories that are on the root disk, perhaps by mistake.
    """

    system: str
    has_systemd: bool
    python: list[int]
    machine: str
    libc: str
    clock_s: float
    boot_id: str
    free_bytes: dict[str, int]
    releases: list[str]
    release: str | None
    owner: Owner | None
    taken_ports: list[int]
    disk_problems: list[str]
    disk_warnings: list[str]


class InstallRequest(TypedDict):
    """A request to install a release. The compressed archive is sent after the request."""

    release: str
    compile: bool


class ObserveRequest(TypedDict):
    """A request for the state of the node.

    `health` is the URL of the readiness check. If `with_size` is true, the response includes the
    total size of the node's files.
    """

    health: str
    data_dir: str
    devices: NotRequired[list[str]]
    with_size: NotRequired[bool]


class NodeState(TypedDict):
    """The state of a node. A digest is None if its file is missing.

    Attributes:
        has_scripts: Whether the mount check and the `rucket` command exist.
    """

    engine: str | None
    pid: int | None
    is_ready: bool
    is_enabled: bool
    has_scripts: bool
    config_digest: str | None
    unit_digest: str | None
    tls_digests: list[str | None]
    release: str | None
    applied: str | None
    owner: Owner | None
    has_data: bool
    used_bytes: int


class ApplyRequest(TypedDict):
    """The complete configuration to run a node with.

    Attributes:
        config: The text of `rucket.toml`.
        unit: The text of `rucket.service`.
        digest: A hash of the settings, the unit and the release.
        directories: The node's directories, starting with the data directory.
        health: The URL of the readiness check.
    """

    owner: Owner
    release: str
    config: str
    unit: str
    digest: str
    directories: list[Directory]
    has_low_ports: bool
    has_tls: bool
    health: str
    timeout_s: float


class InstallCertificateRequest(TypedDict):
    """A request to install a certificate and its key, both in PEM format.

    A certificate that is in use is replaced only if `has_turn` is true, which means that the caller
    holds the rolling update lock.
    """

    owner: Owner
    certificate: str
    key: str
    has_turn: bool
    digest: str
    timeout_s: float


class InstallCertificateResponse(TypedDict):
    """The response to an `InstallCertificateRequest`.

    If `needs_turn` is true, the certificate was not installed. The caller must first acquire
    the rolling update lock.
    """

    needs_turn: bool


class NodeSettings(TypedDict):
    """The parsed `rucket.toml`. Empty if the requested node is not installed on the host."""

    settings: dict[str, Any]
    is_ready: bool
    sealing_key: str | None


class ProxyRequest(TypedDict):
    """A signed HTTP request for the Rucket server on the host."""

    owner: Owner
    method: str
    path: str
    headers: dict[str, str]
    body: str
    timeout_s: NotRequired[float]


class ProxyResponse(TypedDict):
    """The server's HTTP response."""

    status: int
    body: str


class HideRequest(TypedDict):
    """A request to restart the server so that it listens only on loopback.

    `timeout_s` is the maximum time to wait for the server to become ready.
    """

    owner: Owner
    timeout_s: float


class RemoveRequest(TypedDict):
    """A request to remove the node.

    If `delete_data` is true, the contents of the data directory and the devices are deleted too.
    """

    owner: Owner
    data_dir: str
    devices: NotRequired[list[str]]
    delete_data: bool


class DisksRequest(TypedDict):
    """Directories that a node uses, has used or will use."""

    owner: Owner
    paths: list[str]


class EraseDisksRequest(DisksRequest):
    """A request to erase directories, except any directory that contains a path in `keep`."""

    keep: list[str]


class DiskContents(TypedDict):
    """The state of each directory by path: `empty`, `used`, `retired` or `unreadable`."""

    contents: dict[str, str]


class SiteRequest(TypedDict):
    """The directories of a node, or of a service if `owner` is None."""

    owner: Owner | None
    directory: str
    data_dir: str | None


class ClaimRequest(SiteRequest):
    """A request to replace the claims `expected` with `claim`, or with no claim."""

    claim: Claim | None
    expected: list[Claim]


class KeysRequest(SiteRequest):
    """A request to save the access keys of the declared users."""

    document: dict[str, Any]


class MasterKeysRequest(SiteRequest):
    """A request to save the deployment's master keys."""

    keys: list[MasterKey]


class ListenRequest(TypedDict):
    """The ports to listen on."""

    ports: list[int]


class ConnectRequest(TypedDict):
    """The hosts and ports to connect to."""

    addresses: list[tuple[str, int]]


class ConnectResponse(TypedDict):
    """The error message for each failed connection, keyed by the index of its address."""

    failed: dict[str, str]


class Boot(TypedDict):
    """Identifies the current boot of a host."""

    boot_id: str


class Service(TypedDict):
    """Prometheus, Grafana, the load balancer or the canary.

    Attributes:
        programs: Candidate commands. The first that is installed runs the service.
        home: A directory that must exist for the service to count as installed.
        texts: The configuration files by relative path.
        secret_input: The file in `texts` that only root may read. It is the standard input.
        health: The URL of the readiness check.
        digest: A hash of all other fields.
    """

    name: str
    programs: list[list[str]]
    home: str | None
    arguments: Sequence[str]
    texts: dict[str, str]
    secret_input: NotRequired[str]
    port: int
    health: str
    digest: str


class ObserveServicesRequest(TypedDict):
    """A request for the state of the services that are configured in the directory `place`.

    The first service is required, and the rest are optional.
    """

    place: NotRequired[str]
    services: list[Service]


class StartServicesRequest(ObserveServicesRequest):
    """A request to start services on behalf of `stack`."""

    stack: str
    timeout_s: float


class RemoveServicesRequest(TypedDict):
    """A request to remove services and, if `delete_data` is true, their recorded data."""

    place: NotRequired[str]
    stack: str
    names: list[str]
    delete_data: bool


class RoutingRequest(TypedDict):
    """A request for the load balancer's report. With `pin`, the report answers that request.

    Attributes:
        pin: The fields of a `PinRequest`.
    """

    pin: NotRequired[dict[str, Any]]


class RoutingResponse(TypedDict):
    """The fields of a `Routing`, or None if the load balancer reports nothing."""

    routing: dict[str, Any] | None


class MetricsRequest(TypedDict):
    """A request for the metrics of a service that listens on a private address of the host."""

    url: str
    timeout_s: float


class MetricsResponse(TypedDict):
    """Metrics in the text format of Prometheus."""

    text: str


ServiceStates = dict[str, str]
"""The state of each service by name: `running`, `not ready` or `dead`."""

FACTS = Operation[FactsRequest, Facts]("facts", is_read_only=True)
LISTEN = Operation[ListenRequest, Empty]("listen", is_read_only=True)
CONNECT = Operation[ConnectRequest, ConnectResponse]("connect", is_read_only=True)
REBOOT = Operation[OwnerRequest, Boot]("reboot")
INSTALL = Operation[InstallRequest, Empty]("install")
APPLY = Operation[ApplyRequest, NodeState]("apply")
OBSERVE = Operation[ObserveRequest, NodeState]("observe", is_read_only=True)
SETTINGS = Operation[OwnerRequest, NodeSettings]("settings", is_read_only=True)
PROXY_REQUEST = Operation[ProxyRequest, ProxyResponse]("proxy_request", is_read_only=True)
INSTALL_CERTIFICATE = Operation[InstallCertificateRequest, InstallCertificateResponse]("certify")
HIDE = Operation[HideRequest, Empty]("hide")
REMOVE = Operation[RemoveRequest, Empty]("remove")
INSPECT_DISKS = Operation[DisksRequest, DiskContents]("inspect_disks", is_read_only=True)
RETIRE_DISKS = Operation[DisksRequest, Empty]("retire_disks")
ERASE_DISKS = Operation[EraseDisksRequest, Empty]("erase_disks")
INSPECT_SITE = Operation[SiteRequest, Finding]("inspect_site", is_read_only=True)
WRITE_CLAIM = Operation[ClaimRequest, Empty]("write_claim")
READ_KEYS = Operation[SiteRequest, dict[str, Any]]("read_keys", is_read_only=True)
READ_MASTER_KEYS = Operation[SiteRequest, FoundMasterKeys]("read_master_keys", is_read_only=True)
WRITE_MASTER_KEYS = Operation[MasterKeysRequest, Empty]("write_master_keys")
WRITE_KEYS = Operation[KeysRequest, Empty]("write_keys")
READ_LEDGER = Operation[SiteRequest, dict[str, Any]]("read_ledger", is_read_only=True)
WRITE_LEDGER = Operation[KeysRequest, Empty]("write_ledger")
START_SERVICES = Operation[StartServicesRequest, ServiceStates]("start_services")
OBSERVE_SERVICES = Operation[ObserveServicesRequest, ServiceStates](
    "observe_services", is_read_only=True
)
READ_ROUTING = Operation[RoutingRequest, RoutingResponse]("read_routing", is_read_only=True)
READ_METRICS = Operation[MetricsRequest, MetricsResponse]("read_metrics", is_read_only=True)
PIN_REGION = Operation[RoutingRequest, RoutingResponse]("pin_region")
REMOVE_SERVICES = Operation[RemoveServicesRequest, Empty]("remove_services")
