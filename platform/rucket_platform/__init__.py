"""Deploy Rucket from a Pulumi program: `deploy(Stack(regions=[...]))`.

The public names are imported on first use. The provider, the command line and the load balancer
import this package too, and should not spend time importing Pulumi or pydantic unless they need
them.
"""

from importlib import import_module
from typing import TYPE_CHECKING

__all__ = [
    "Backup",
    "Bucket",
    "Copies",
    "Credentials",
    "Deployment",
    "Device",
    "Encryption",
    "Endpoint",
    "Group",
    "Host",
    "HostAddress",
    "Kubernetes",
    "Monitoring",
    "Node",
    "Notification",
    "OidcProvider",
    "Policy",
    "RateLimits",
    "Region",
    "Role",
    "Stack",
    "Tls",
    "User",
    "deploy",
]

if TYPE_CHECKING:
    from rucket_platform.components.deployment import Deployment
    from rucket_platform.components.host_address import HostAddress
    from rucket_platform.settings_file.admin_fields import RateLimits
    from rucket_platform.settings_file.stack_models import (
        Backup,
        Bucket,
        Copies,
        Credentials,
        Device,
        Encryption,
        Endpoint,
        Group,
        Host,
        Kubernetes,
        Monitoring,
        Node,
        Notification,
        OidcProvider,
        Policy,
        Region,
        Role,
        Stack,
        Tls,
        User,
    )
    from rucket_platform.stacks.program import deploy
else:
    # Type checkers must not see this function, or they would accept any misspelled name.
    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        module = {
            "Deployment": "components.deployment",
            "HostAddress": "components.host_address",
            "deploy": "stacks.program",
        }.get(name, "settings_file.stack_models")
        return getattr(import_module(f"{__name__}.{module}"), name)
