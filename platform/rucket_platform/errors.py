"""The exceptions that this package raises.

PlatformError            base class, with a message that explains what to do
├── TopologyError        the stack file is invalid
├── UnreadableFile       a user-edited file is not valid text or TOML
├── ToolError            a pinned tool is unavailable
├── WaitTimeout          a condition was not met in time
├── ServerUnreachable    a region's endpoint did not respond
├── AdminApiError        the server refused an admin request
├── SubstrateError       a node cannot be run, observed or stopped
│   ├── PortInUse        another process uses a required port
│   ├── HostUnreachable  the SSH connection or login failed
│   │   ├── HostOff         the host is switched off or disconnected
│   │   └── HostKeyUnknown  the host's key is unknown or has changed
│   └── NodeStartFailed  a node exited or did not become ready
├── EngineUnavailable    no container engine responded
├── ImageError           the container image cannot be built
├── TargetError          the server under test is unusable
├── FaultError           a fault could not be injected or cleared
├── ReportError          a report cannot be written
├── LoadBalancerError    the load balancer cannot start
├── ResourceRefused      a Pulumi resource cannot be created, updated or deleted
└── StackError           a stack is missing, locked or otherwise unusable
"""

from __future__ import annotations


class PlatformError(Exception):
    """The base class of all platform errors. The message is shown to the user as it is."""


class TopologyError(PlatformError):
    """The declared topology is invalid.

    Attributes:
        path: The invalid key, such as `regions[0].nodes[1].port`.
    """

    def __init__(self, path: str, reason: str) -> None:
        super().__init__(f"{path}: {reason}")
        self.path = path
        self.reason = reason


class UnreadableFile(PlatformError):
    """A user-edited file is not valid text or TOML. The message explains how to fix it."""


class ToolError(PlatformError):
    """A pinned tool is unavailable. The message explains what to install."""


class WaitTimeout(PlatformError):
    """A condition was not met in time."""


class ServerUnreachable(PlatformError):
    """A region's endpoint did not respond."""


class AdminApiError(PlatformError):
    """The server refused an admin request.

    Attributes:
        code: The server's error code, such as `NoSuchUser`.
    """

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(f"{code} (HTTP {status}): {message}")
        self.status = status
        self.code = code


class SubstrateError(PlatformError):
    """A node cannot be run, observed or stopped."""


class PortInUse(SubstrateError):
    """A port that a node needs is already in use.

    Attributes:
        holder: The process that uses the port, as far as the current user can determine.
    """

    def __init__(self, address: str, port: int, holder: str) -> None:
        super().__init__(
            f"port {port} on {address} is in use by {holder}. Stop that process, or set a "
            "different port for the node in the stack file."
        )
        self.port = port
        self.holder = holder


class HostUnreachable(SubstrateError):
    """The SSH connection or login to a host failed. The message explains what to do."""


class HostOff(HostUnreachable):
    """SSH could not connect to a host. A rejected login raises a different error."""


class HostKeyUnknown(HostUnreachable):
    """A host's SSH key is unknown or has changed. The message explains what to do."""


class NodeStartFailed(SubstrateError):
    """A node exited during startup or did not become ready in time.

    Attributes:
        exit_code: The process's exit code, or None if it had to be stopped.
        log_tail: The last lines of the node's log, oldest first.
    """

    def __init__(
        self, title: str, reason: str, *, exit_code: int | None, log_tail: tuple[str, ...]
    ) -> None:
        lines = "\n".join(f"    {line}" for line in log_tail) or "    (it wrote nothing)"
        super().__init__(f"{title} did not start: {reason}\n  Its last log lines were:\n{lines}")
        self.exit_code = exit_code
        self.log_tail = log_tail


class EngineUnavailable(PlatformError):
    """No container engine responded."""

    def __init__(self, address: str, reason: str) -> None:
        super().__init__(
            f"cannot connect to a container engine at {address}: {reason}\n  Start Docker or a "
            "Docker-compatible service, or set DOCKER_HOST to its address."
        )


class ImageError(PlatformError):
    """The container image cannot be built. The message includes the failing tool's output."""


class TargetError(PlatformError):
    """The server under test is unusable. The message explains what to fix."""


class FaultError(PlatformError):
    """A fault could not be injected or cleared."""


class ReportError(PlatformError):
    """A report cannot be written to its destination."""


class LoadBalancerError(PlatformError):
    """The load balancer cannot start. The message explains what to change."""


class ResourceRefused(PlatformError):
    """A resource cannot be created, updated or deleted as requested. The message explains why."""


class StackError(PlatformError):
    """A stack is missing, locked or otherwise unusable. The message explains how to fix it."""
