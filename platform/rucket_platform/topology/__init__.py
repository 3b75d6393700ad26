"""The topology of a deployment: immutable values, and the rules that they must satisfy.

This package does not access files, start processes or use Pulumi. `settings_file` reads a topology
from a stack file and writes each node's `rucket.toml` from it.
"""

from rucket_platform.topology.host_checks import check_host
from rucket_platform.topology.iam_model import (
    IAM_PATH,
    OWNER_TAG,
    Group,
    OidcProvider,
    Policy,
    Role,
)
from rucket_platform.topology.model import (
    BUCKET_SETTINGS,
    DATA_DIRECTORY,
    MEMBER_COUNT_MIN,
    SECRET_SETTINGS,
    Backup,
    Bucket,
    CanonicalIdOf,
    Copies,
    Credentials,
    DataRemoval,
    Device,
    Encryption,
    Host,
    Monitoring,
    Node,
    Pods,
    Region,
    SettingValue,
    Tls,
    Topology,
    User,
    is_loopback,
)
from rucket_platform.topology.validation import validate

__all__ = [
    "BUCKET_SETTINGS",
    "DATA_DIRECTORY",
    "IAM_PATH",
    "MEMBER_COUNT_MIN",
    "OWNER_TAG",
    "SECRET_SETTINGS",
    "Backup",
    "Bucket",
    "CanonicalIdOf",
    "Copies",
    "Credentials",
    "DataRemoval",
    "Device",
    "Encryption",
    "Group",
    "Host",
    "Monitoring",
    "Node",
    "OidcProvider",
    "Pods",
    "Policy",
    "Region",
    "Role",
    "SettingValue",
    "Tls",
    "Topology",
    "User",
    "check_host",
    "is_loopback",
    "validate",
]
