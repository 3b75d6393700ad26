"""The path from which copies of the AWS program of early 0.2.0 import `HostSecretsKind`."""

from rucket_platform.provider.hosts.host_secrets import HostSecretsKind

__all__ = ["HostSecretsKind"]
