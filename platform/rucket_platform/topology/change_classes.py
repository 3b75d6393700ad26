"""Classifies how a change to each field of the stack file affects a running deployment.

The provider follows this table. `data_guard.py` detects each change that the table marks as
refused, and quotes the row's text in the error. Changing a property that is marked as rolling
restarts the node.

Each field in `settings_file/stack_models.py` is annotated with its rows, or inherits the rows of
the field that contains it.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class ChangeClass(StrEnum):
    """How a change is applied."""

    IN_PLACE = "in place"
    ROLLING = "rolling"
    REFUSED = "refused"


@dataclass(frozen=True, slots=True)
class Change:
    """One row of the table. A field has several rows if its class depends on the circumstances.

    Attributes:
        text: What happens, or why the change is refused and what to do instead.
        properties: The inputs of a node resource that the fields set.
    """

    kind: ChangeClass
    text: str
    properties: tuple[str, ...] = ()


_IN_PLACE, _ROLLING, _REFUSED = ChangeClass.IN_PLACE, ChangeClass.ROLLING, ChangeClass.REFUSED

DEPLOYMENT_OPTION = Change(
    _IN_PLACE,
    "This change does not restart any nodes. The `data` field is used only when a node is removed.",
    ("data", "start_timeout_s"),
)
CONNECTION = Change(
    _IN_PLACE,
    "These fields affect only how `up` connects to the nodes and checks them.",
    ("hosts", "root_disk_paths"),
)
SERVICE = Change(
    _IN_PLACE,
    "This change restarts the affected service (the load balancer, Prometheus or the canary). "
    "If Prometheus moves to another host, its existing metrics are not copied.",
)
BUCKET = Change(
    _IN_PLACE,
    "`up` creates, configures and deletes buckets to match the stack file. To delete or "
    "rename a bucket that is not empty, first set `force_destroy: true` and run `up`. "
    "The `up` that erases the bucket needs your consent.",
)
ROUTING = Change(
    _IN_PLACE,
    "`up` waits until every replicating region applies the setting. It refuses to undo a "
    "manual change of a bucket's home.",
)
COPY = Change(
    _ROLLING,
    "The regions that send copies restart. A copy that is no longer listed is deleted only if "
    "it is empty or has `force_destroy`. To keep it, declare the bucket in its region.",
)
USER = Change(
    _IN_PLACE,
    "`up` creates, updates and deletes users and keys to match the stack file. A user who "
    "still owns buckets cannot be deleted.",
)
IAM_USER = Change(
    _IN_PLACE,
    "Attached policies, permissions boundaries and tags are updated in place. If you convert "
    "an IAM user to a separate account or vice versa, the user is re-created with new keys.",
)
IAM_RESOURCE = Change(
    _IN_PLACE,
    "`up` creates, updates and deletes IAM resources to match the stack file. Changing a "
    "name or URL replaces the resource. A policy that is in use outside the stack is not "
    "deleted.",
)
RESTART = Change(
    _ROLLING,
    "The nodes restart one at a time and keep their data.",
    (
        *("sections", "bind", "port", "metrics_port", "access_key_id", "secret_access_key"),
        *("image", "command", "release"),
    ),
)
LOCAL_SUBSTRATE = Change(
    _ROLLING,
    "When you switch between `processes` and `containers`, the nodes restart one at a time "
    "and keep their data.",
)
TLS = Change(
    _ROLLING,
    "Nodes load a new certificate without a restart. Turning TLS on or off restarts them.",
)
ENCRYPTION = Change(
    _ROLLING,
    "The nodes restart one at a time and keep all earlier master keys. You cannot lower "
    "`key_version`, and you can remove `encryption` only if you supply the keys yourself.",
)
BACKUP = Change(
    _ROLLING,
    "The region's nodes restart one at a time. The backups at the previous target remain.",
)
PEER_ADDRESS = Change(
    _ROLLING,
    "The nodes keep their data. If their peer addresses change, all nodes restart at the "
    "same time and the region is unavailable for a few seconds.",
)
DISK = Change(
    _ROLLING,
    "Disks are changed on one node at a time, and `up` waits for full redundancy after each node.",
    ("data_dir",),
)
SIZE = Change(
    _ROLLING,
    "A new node receives its share of the data. A removed node stops after its data has "
    "moved to other nodes.",
)
REGION_SET = Change(
    _ROLLING,
    "Adding or removing a replicating region restarts the other regions. A removed region "
    "stops only after the remaining regions have all of its data.",
)
UNUSED_S3_REGION = Change(
    _ROLLING,
    "The region restarts with the new name. This change is allowed only if the region has no "
    "buckets and is not replicated.",
    ("s3_region",),
)
REGION_REMOVAL = Change(
    _REFUSED,
    "Removing or renaming this region would remove its nodes, which hold the only copy of its "
    "data. Replicate the region or copy its objects first.",
)
REGION_RENAME = Change(
    _REFUSED,
    "You cannot rename a replicating region, or remove one region and add another in the same "
    "`up`. First add the new region with its own nodes and `s3_region`, and run `up`. Then remove "
    "the old region, and run `up` again.",
)
S3_REGION = Change(
    _REFUSED,
    "You cannot change the S3 region name after you create a bucket or enable replication, "
    "because the name is stored with the data. Add a region with the new name, and copy or "
    "replicate the data to it.",
)
SUBSTRATE = Change(
    _REFUSED,
    "`up` cannot move a region to a different type of deployment (local, hosts or Kubernetes) or "
    "to a different state directory. Deploy a new region, and copy the objects to it.",
)
KUBERNETES_LOCATION = Change(
    _REFUSED,
    "You cannot change the namespace, the Kubernetes cluster, `fullnameOverride` or "
    "`persistence.existingClaim`, because the pods would start on different volumes. Instead, "
    "deploy a new region and replicate the data to it.",
)
MEMBERSHIP = Change(
    _REFUSED,
    "Replace nodes in two steps: add the new nodes and run `up`, then remove the old nodes and "
    "run `up` again. Each step must keep at least three existing nodes. A single-server region "
    "must keep its original node while it grows.",
)
HOST_MOVE = Change(
    _REFUSED,
    "`up` cannot move a node's data to another host. Add a node on the new host, and then remove "
    "the old node. If the old host is permanently lost, you can rebuild the node instead: list "
    "the old host in `RUCKET_LOST_HOSTS` and change the node's `host`. You must rebuild fewer "
    "than half of the nodes at a time.",
)
SINGLE_DATA_DIRECTORY = Change(
    _REFUSED,
    "On a single server, `up` cannot replace the first device, because it holds the only copy of "
    "the data. Run `down` with `data: keep`, move the directory yourself, change `devices`, and "
    "run `up`. `parity` can never change, and a node with parity can only gain devices.",
)
BUCKET_MOVE = Change(
    _IN_PLACE,
    "If a bucket's declaration moves to another replicating region, the bucket keeps its objects.",
)
IDENTITY_MOVE = Change(
    _REFUSED,
    "You cannot move a user or an IAM resource to a region that the same `up` adds, because the "
    "empty region would create it again. First add the region, and wait until it has caught up. "
    "Then move the declaration, and run `up` again. The first region manages the top-level "
    "`users`, so add a region at the end of each `regions` list.",
)

CHANGES = (
    DEPLOYMENT_OPTION,
    CONNECTION,
    SERVICE,
    BUCKET,
    ROUTING,
    COPY,
    USER,
    IAM_USER,
    IAM_RESOURCE,
    RESTART,
    LOCAL_SUBSTRATE,
    TLS,
    ENCRYPTION,
    BACKUP,
    PEER_ADDRESS,
    DISK,
    SIZE,
    REGION_SET,
    UNUSED_S3_REGION,
    REGION_REMOVAL,
    REGION_RENAME,
    S3_REGION,
    SUBSTRATE,
    KUBERNETES_LOCATION,
    MEMBERSHIP,
    HOST_MOVE,
    SINGLE_DATA_DIRECTORY,
    BUCKET_MOVE,
    IDENTITY_MOVE,
)


def node_properties(kind: ChangeClass, *, without: tuple[str, ...]) -> tuple[str, ...]:
    """Return the node inputs that belong to a change class, except those listed in `without`."""
    names = (name for change in CHANGES if change.kind is kind for name in change.properties)
    return tuple(name for name in names if name not in without)
