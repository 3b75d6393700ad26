"""The fields of a stack: the `rucket:topology` object, and the arguments of `deploy`.

These models check keys and types. `stack_config` converts them to a `Topology`, which is then
checked for invalid values and conflicting fields. The docstrings are published in the JSON Schema
and on the reference page. Each field names the effects of changing it, or inherits them from the
field that contains it. A field with a plain type also becomes a field of the topology
(`topology/plain_fields.py`). Run `make docs-pages` after you change this file.
"""

from collections.abc import Sequence  # noqa: TC003 -- read by pydantic
from typing import Annotated, Any, Literal

from pydantic import Field, WithJsonSchema

from rucket.validation.declared_buckets import DEFAULT_EVENTS
from rucket_platform.settings_file.admin_fields import AdminFields, RateLimits
from rucket_platform.settings_file.stack_values import (
    Document,
    Flag,
    Integer,
    Number,
    Secret,
    Section,
    Settings,
    Size,
    Tags,
    Text,
    Texts,
    one_of,
)
from rucket_platform.topology import change_classes as changes

_StorageClass = Literal[
    "STANDARD",
    "REDUCED_REDUNDANCY",
    "STANDARD_IA",
    "ONEZONE_IA",
    "INTELLIGENT_TIERING",
    "GLACIER_IR",
    "GLACIER",
    "DEEP_ARCHIVE",
]
CONVERTED = object()
"""Marks a field that the topology has only in another form, which `stack_config` derives."""


class Device(Section):
    """A directory in which a node stores data, usually on a disk of its own."""

    path: Annotated[Text, changes.DISK, changes.SINGLE_DATA_DIRECTORY]
    """The directory. A relative path is resolved against the node's own directory, which is
    `/var/lib/rucket` on a host."""
    weight: Annotated[Number | None, changes.RESTART] = None
    """The device's share of new blobs relative to the node's other devices. The default is 1, and
    0 means no new blobs."""
    storage_classes: Annotated[Sequence[_StorageClass], changes.RESTART] = ()
    """The storage classes to store on this device. By default, the device stores every class that
    no other device lists.
    """
    draining: Annotated[Flag, changes.RESTART] = False
    """Move this device's blobs to the node's other devices."""
    allow_root_disk: Annotated[Flag, changes.CONNECTION] = False
    """Allow the directory to be on the root file system. Otherwise, Rucket may assume that the
    directory's disk is not mounted and refuse to start the node. Hosts only.
    """


class Node(Section):
    """One Rucket server."""

    # Commenting out the only device must not move the node's data to the default directory.
    never_null = ("devices",)

    name: Annotated[Text, changes.SIZE, changes.MEMBERSHIP]
    """The node's name, unique in its region."""
    host: Annotated[Text | None, changes.HOST_MOVE] = None
    """The name of the host that runs the node. Required with `substrate: hosts`."""
    port: Annotated[Integer | None, changes.RESTART, CONVERTED] = None
    """The port of the S3 and admin APIs.

    The default is 9000 if `host` is set. Otherwise, this field is required.
    """
    metrics_port: Annotated[Integer | None, changes.RESTART, CONVERTED] = None
    """The port that serves `/metrics`.

    The default is 9001 if `host` is set. Otherwise, this field is required.
    """
    console_port: Annotated[Integer | None, changes.RESTART] = None
    """The port that serves the web console. By default, the console is disabled."""
    cluster_port: Annotated[Integer | None, changes.PEER_ADDRESS] = None
    """The first of two consecutive ports for traffic between the nodes of a cluster. By default,
    this is one more than the higher of `port` and `metrics_port`."""
    geo_port: Annotated[Integer | None, changes.RESTART] = None
    """The port for replication between regions. By default, the next port after the node's other
    ports.
    """
    devices: Sequence[Device] = Field(default_factory=lambda: (Device(path="data"),))
    """Where the node stores data. The first device is the data directory, which also holds the
    metadata. A node in a local container has only one device, without options. The default is one
    device, `data`."""
    parity: Annotated[Flag, changes.SINGLE_DATA_DIRECTORY] = False
    """Store parity across the 3 to 64 devices of a region's only node, so that any one disk may
    fail. Each device must be on its own disk. This field cannot change later. To add devices,
    append them, and set `machine.grow_to` in `settings` to the new number of devices.
    """
    settings: Annotated[Settings, changes.RESTART] = Field(default_factory=dict, repr=False)
    """Sections of `rucket.toml` for this node. They override the region's settings key by key."""


class Host(Section):
    """A machine that is reached over SSH and runs at most one node."""

    name: Annotated[Text, changes.HOST_MOVE]
    """The name by which nodes refer to the host."""
    address: Annotated[Text | None, changes.PEER_ADDRESS, changes.HOST_MOVE, CONVERTED] = None
    """The IP address or DNS name used by clients, other regions and SSH. The default is `name`."""
    private_address: Annotated[Text | None, changes.PEER_ADDRESS] = None
    """The address used for traffic within the region. The default is `address`. If you set an IP
    address, the metrics listen on it. Otherwise they listen only on loopback."""
    replication_address: Annotated[Text | None, changes.RESTART] = None
    """The address that other regions use instead of `address`, such as an address in a VPN."""
    user: Annotated[Text | None, changes.CONNECTION] = None
    """The SSH user. By default, your OpenSSH configuration decides."""
    port: Annotated[Integer | None, changes.PEER_ADDRESS, changes.HOST_MOVE] = None
    """The SSH port. By default, your OpenSSH configuration decides."""
    jump_host: Annotated[Text | None, changes.CONNECTION] = None
    """A bastion host, in the form that `ssh -J` accepts."""
    location: Annotated[Text | None, changes.RESTART] = None
    """The host's failure domains, such as `zone=a,rack=7`."""
    host_key: Annotated[Text | None, changes.CONNECTION] = None
    """The host's public SSH key, such as `ssh-ed25519 AAAA…`. By default, `known_hosts` is used."""
    runtime: Annotated[
        Annotated[Text, one_of("python", "podman", "docker")] | None, changes.CONNECTION
    ] = None
    """The runtime that provides Python for the server. By default, the first of `python`, `podman`
    and `docker` that is available on the host.
    """


class Credentials(Section):
    """An access key, for a region's root user or for a backup bucket."""

    access_key_id: Secret
    """The access key ID."""
    secret_access_key: Secret = Field(repr=False)
    """The secret access key."""


class Notification(Section):
    """A notification rule of a bucket."""

    target: Text
    """The name of a target in `settings.notifications`, or `NAME:TYPE` if the name is ambiguous."""
    events: Texts = DEFAULT_EVENTS
    """The events to send."""
    prefix: Text = ""
    """Send events only for keys with this prefix."""
    suffix: Text = ""
    """Send events only for keys with this suffix."""


class Copies(Section):
    """The other regions that get a copy of a bucket, in a stack without `replicate`."""

    regions: Texts
    """The names of the other regions. Each gets a versioned bucket with the same name and settings,
    except for `notifications`, `consistency`, `replication` and `logging`. A region that declares
    the bucket itself uses only its own settings."""
    direction: Annotated[Literal["one-way", "both"], CONVERTED] = "one-way"
    """With `one-way`, only this region's writes are copied. With `both`, the writes of each region
    are copied to all other regions."""
    key_version: Integer = 1
    """Change this number to replace the secret keys that the regions use for copying."""


class Bucket(AdminFields):
    """A bucket. Settings that have never been declared are left unchanged on the server."""

    name: Annotated[Text, changes.BUCKET, changes.BUCKET_MOVE]
    """The bucket's name."""
    force_destroy: Flag = False
    """Allow the bucket to be deleted while it contains objects. This includes versions, unfinished
    uploads and objects under governance-mode retention. A legal hold or compliance-mode retention
    prevents the deletion of the bucket, but its other objects are still erased."""
    public_access_block: Document | None = None
    """The `PublicAccessBlockConfiguration` document of the S3 API."""
    ownership: Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"] | None = None
    """The object ownership setting."""
    acl: (
        Annotated[Any, WithJsonSchema({"anyOf": [{"type": "string"}, {"type": "object"}]})] | None
    ) = None
    """A canned ACL such as `private`, or the `AccessControlPolicy` document of the S3 API. In a
    grant, `ID: user/NAME` refers to a user in this region. If you remove this field, the ACL
    becomes `private`."""
    policy: Document | None = None
    """The bucket policy. `CanonicalUser: user/NAME` refers to a user in this region."""
    versioning: Literal["Enabled", "Suspended"] | None = None
    """The versioning state. If you remove this field, versioning is suspended unless the bucket has
    Object Lock."""
    object_lock: Document | None = None
    """The `ObjectLockConfiguration` document of the S3 API. It cannot be `{}`. If you remove this
    field, Object Lock stays enabled without a default retention."""
    encryption: Document | None = None
    """The `ServerSideEncryptionConfiguration` document of the S3 API. It cannot be `{}`, and it
    requires the stack's `encryption` or a key in the region's settings."""
    lifecycle: Document | None = None
    """The `LifecycleConfiguration` document of the S3 API."""
    cors: Document | None = None
    """The `CORSConfiguration` document of the S3 API."""
    website: Document | None = None
    """The `WebsiteConfiguration` document of the S3 API."""
    tags: Document | None = None
    """The bucket's tags, as a mapping from key to string."""
    notifications: Sequence[Notification] | None = None
    """The notification rules. They replace all other rules of the bucket."""
    home: Annotated[Text | None, changes.ROUTING] = None
    """The name of the bucket's home region. Requires `replicate`. `up` refuses to undo a manual
    change of the home. If you remove this field, the home stays where it is."""
    consistency: Annotated[Literal["Local", "Regional", "Global"] | None, changes.ROUTING] = None
    """The bucket's consistency. `Global` requires `replicate`. If you remove this field, the
    consistency becomes `Regional`."""
    reads: Annotated[
        Literal["Nearest", "LocalFirst", "Any", "HomeRegion"] | None, changes.ROUTING
    ] = None
    """Which region serves reads. Requires `replicate`. If you remove this field, the value becomes
    `Nearest`."""
    conditional_writes: Annotated[Literal["Home", "PerRegion"] | None, changes.ROUTING] = None
    """Which region decides conditional writes. With `PerRegion`, each region can have its own
    winner, which breaks locks. Requires `replicate`. If you remove this field, the value becomes
    `Home`."""
    replication: Annotated[Document | None, changes.ROUTING] = None
    """The `ReplicationConfiguration` document of the S3 API. A destination is a versioned bucket
    that this region declares, or a bucket on a server in `settings.replication.targets`. `Role` is
    optional. By default, a rule matches all objects, has its position as its `Priority`, and does
    not replicate delete markers."""
    logging: Annotated[Document | None, changes.ROUTING] = None
    """The `LoggingEnabled` document of the S3 API, without `TargetGrants`. This region must declare
    the `TargetBucket`, with a policy that lets `logging.s3.amazonaws.com` write to it."""
    copies: Annotated[Copies | None, changes.COPY] = None
    """Copy the bucket to other regions of this stack. This enables versioning. A top-level bucket
    uses `regions` instead."""
    regions: Annotated[Texts, changes.COPY, CONVERTED] = ()
    """The regions that have a top-level bucket. Without `replicate`, several regions require
    `versioning: Enabled`, and each region after the first gets a copy, as with `copies`."""
    direction: Annotated[Literal["one-way", "both"], changes.COPY, CONVERTED] = "both"
    """How a top-level bucket is copied. With `both`, the writes of each region are copied to all
    other regions. With `one-way`, only the writes of the first region in `regions` are copied."""
    key_version: Annotated[Integer, changes.COPY, CONVERTED] = 1
    """Change this number to replace the secret keys with which a top-level bucket is copied."""


class User(Section):
    """A user with access keys."""

    name: Annotated[Text, changes.USER, changes.IDENTITY_MOVE]
    """The user's name."""
    display_name: Text | None = None
    """The name shown in listings and ACLs."""
    email: Text | None = None
    """The email address by which ACLs can refer to the user."""
    access_keys: Integer = 1
    """The number of access keys to create. An IAM user can have at most 2. To rotate a key, deploy
    2, switch to the new key, and deploy 1, which deletes the oldest key. A revoked key is replaced
    with a new key."""
    policy: Document | None = None
    """An inline IAM policy. It implies `iam: true`."""
    iam: Annotated[Flag, changes.IAM_USER] = False
    """Create an IAM user in the root account, with permissions set only by policies. Otherwise, the
    user is a separate account that can own buckets."""
    policies: Annotated[Texts | None, changes.IAM_USER] = None
    """The managed policies to attach to an IAM user. Each is the name of a policy in this region,
    or an ARN. If this field was never declared, attachments are left as they are."""
    boundary: Annotated[Text | None, changes.IAM_USER] = None
    """The permissions boundary of an IAM user, as a policy's name or ARN. If this field was never
    declared, the boundary is left as it is."""
    tags: Annotated[Tags | None, changes.IAM_USER] = None
    """The tags of an IAM user. If this field was never declared, tags are left as they are."""
    rate_limits: RateLimits | None = None
    """The rate limits of an IAM user, or of all users in a separate account."""
    quota_bytes: Size | None = None
    """The maximum total size of a separate account's buckets, such as `1TiB`."""
    quota_objects: Integer | None = None
    """The maximum number of versions and unfinished uploads in a separate account's buckets."""
    regions: Texts = ()
    """At the top level, all regions that have this user. Within a region, the other regions that
    also get this user, in a stack without `replicate`. Without `replicate`, the user's groups and
    managed policies are copied too, and the user has different access keys in each region."""


class Policy(Section):
    """A managed IAM policy in the root account."""

    name: Annotated[Text, changes.IAM_RESOURCE, changes.IDENTITY_MOVE]
    """The policy's name."""
    document: Document
    """The policy document. A change creates a new default version. The five newest versions are
    kept."""
    tags: Tags = Field(default_factory=dict)
    """The policy's tags."""


class Group(Section):
    """An IAM group in the root account."""

    name: Annotated[Text, changes.IAM_RESOURCE, changes.IDENTITY_MOVE]
    """The group's name."""
    members: Texts = ()
    """The names of the group's members, which must be IAM users in this region."""
    policy: Document | None = None
    """An inline IAM policy."""
    policies: Texts = ()
    """The managed policies to attach. Each is an ARN or the name of a policy in this region."""


class Role(Section):
    """An IAM role in the root account."""

    name: Annotated[Text, changes.IAM_RESOURCE, changes.IDENTITY_MOVE]
    """The role's name."""
    trust_policy: Document
    """The policy that decides who may assume the role. The principals `root`, `user/NAME`,
    `role/NAME` and `oidc-provider/HOST` refer to the root account and to the users, roles and OIDC
    providers declared in this region.
    """
    max_session_s: Integer = 3600
    """The maximum duration of a session, from 3600 to 43200 seconds."""
    description: Text | None = None
    """The role's description."""
    policy: Document | None = None
    """An inline IAM policy."""
    policies: Texts = ()
    """The managed policies to attach. Each is an ARN or the name of a policy in this region."""
    boundary: Text | None = None
    """The permissions boundary, as a policy's name or ARN."""
    tags: Tags = Field(default_factory=dict)
    """The role's tags."""


class OidcProvider(Section):
    """An OpenID Connect provider in the root account. The setting `auth.issuers` must list it."""

    url: Annotated[Text, changes.IAM_RESOURCE, changes.IDENTITY_MOVE]
    """The issuer's URL, exactly as in the `iss` claim of its tokens."""
    client_ids: Texts = ()
    """The accepted audiences."""
    thumbprints: Texts = ()
    """Certificate thumbprints, which are stored for compatibility with AWS."""
    tags: Tags = Field(default_factory=dict)
    """The provider's tags."""


class Kubernetes(Section):
    """The Helm release that runs a region in Kubernetes."""

    namespace: Annotated[Text, changes.KUBERNETES_LOCATION]
    """The namespace. It is created if it does not exist."""
    context: Annotated[Text | None, changes.KUBERNETES_LOCATION] = None
    """The kubeconfig context. The default is the current context."""
    replicas: Annotated[Integer, changes.SIZE, changes.MEMBERSHIP] = 3
    """The number of pods, which must be 1 or at least 3."""
    region_address: Annotated[Text | None, changes.RESTART] = None
    """The IP address or DNS name that other regions connect to. Required with `replicate`."""
    endpoint: Annotated[Text | None, changes.CONNECTION] = None
    """The region's URL from outside Kubernetes. Required for buckets, users and IAM resources."""
    values: Annotated[Document, changes.RESTART, changes.KUBERNETES_LOCATION] = Field(
        default_factory=dict, repr=False
    )
    """Additional values for the Helm chart."""


class Backup(Section):
    """Scheduled backups. Set either `region`, or `url`, `bucket` and `credentials`."""

    region: Text | None = None
    """Another region of this stack, in which `up` creates the bucket and a restricted user. A stack
    with `replicate` must use `url` instead."""
    url: Text | None = None
    """The S3 endpoint of a store outside this stack."""
    bucket: Annotated[Text | None, CONVERTED] = None
    """The bucket. With `url`, it must exist. With `region`, the default is `rucket-backup-` and the
    name of the backed-up region."""
    prefix: Annotated[Text | None, CONVERTED] = None
    """The folder in the bucket. The default is the name of the backed-up region."""
    s3_region: Text | None = None
    """The region name of the outside bucket. The default is `us-east-1`."""
    credentials: Credentials | None = None
    """A key that may list the outside bucket, and get, put and delete its objects."""
    authority: Secret | None = None
    """The CA certificate that verifies `url`, as PEM text or the path of a PEM file. By default,
    the system's CAs are used."""
    interval: Annotated[Text, CONVERTED] = "24h"
    """The time between backups."""
    keep: Integer = 7
    """The number of backups to retain."""


class Region(Section):
    """A single server or a cluster, with its buckets and users."""

    name: Annotated[Text, changes.REGION_SET, changes.REGION_REMOVAL, changes.REGION_RENAME]
    """The region's name in this stack."""
    s3_region: Annotated[Text | None, changes.UNUSED_S3_REGION, changes.S3_REGION, CONVERTED] = None
    """The region name that clients sign requests for. The default is `name`."""
    nodes: Sequence[Node] = ()
    """The region's nodes: either one, or at least three. For a region in Kubernetes, set
    `kubernetes` instead.
    """
    kubernetes: Kubernetes | None = None
    """Run the region in Kubernetes. Requires `substrate: kubernetes` or `substrate: hosts`."""
    settings: Annotated[Settings, changes.RESTART] = Field(default_factory=dict, repr=False)
    """Sections of `rucket.toml` for this region. They override the stack's settings key by key."""
    credentials: Annotated[Credentials | None, changes.RESTART] = None
    """The root credentials. By default, they are generated."""
    backup: Annotated[Backup | None, changes.BACKUP] = None
    """Back up the region on a schedule."""
    buckets: Annotated[Sequence[Bucket], changes.BUCKET] = ()
    """The buckets to create. The top-level `buckets` are easier to keep if you remove a region."""
    users: Annotated[Sequence[User], changes.USER] = ()
    """The users to create. The top-level `users` are easier to keep if you remove a region."""
    policies: Annotated[Sequence[Policy], changes.IAM_RESOURCE] = ()
    """The managed IAM policies to create."""
    groups: Annotated[Sequence[Group], changes.IAM_RESOURCE] = ()
    """The IAM groups to create."""
    roles: Annotated[Sequence[Role], changes.IAM_RESOURCE] = ()
    """The IAM roles to create."""
    oidc_providers: Annotated[Sequence[OidcProvider], changes.IAM_RESOURCE] = ()
    """The OpenID Connect providers to register in IAM."""


class Endpoint(Section):
    """A load balancer that routes clients to a healthy region."""

    port: Integer
    """The port that the load balancer listens on."""
    hosts: Texts = ()
    """The hosts that run the load balancer. Required with `substrate: hosts`."""


class Tls(Section):
    """TLS for clients. Without `certificate`, the stack's own CA issues the certificates."""

    names: Texts = ()
    """Additional DNS names and IP addresses for the certificates that the stack's CA issues."""
    certificate: Secret | None = None
    """Your certificate and its chain for all nodes, as PEM text or the path of a PEM file. It must
    cover `bind` or the addresses of all hosts."""
    key: Secret | None = Field(default=None, repr=False)
    """The private key of `certificate`, as PEM text or the path of a PEM file."""
    authority: Secret | None = None
    """The CA certificate that verifies `certificate`, as PEM text or the path of a PEM file. By
    default, the system's CAs are used."""


class Encryption(Section):
    """Encryption at rest (SSE-S3), with a master key that the stack generates for all regions."""

    all_objects: Flag = False
    """Encrypt every new object. Otherwise, an object is encrypted only if its request or its
    bucket asks for encryption."""
    key_version: Integer = 1
    """Increase this number to rotate the master key."""


class Monitoring(Section):
    """Prometheus, and Grafana if it is installed. In Kubernetes, only `canary` applies."""

    port: Integer = 9090
    """The Prometheus port."""
    grafana_port: Integer = 3000
    """The Grafana port."""
    retention: Text = "15d"
    """How long Prometheus keeps metrics."""
    host: Text | None = None
    """The host that runs Prometheus and Grafana. The default is the machine you deploy from."""
    alertmanagers: Texts = ()
    """The URLs of the Alertmanagers that receive the alerts."""
    canary: Flag = False
    """Run `rucketctl watch` against every region, with its own bucket and a restricted key."""
    canary_port: Integer = 9089
    """The port that serves the canary's metrics."""


class Stack(Section):
    """A deployment of one or more regions."""

    regions: Sequence[Region] = ()
    """The regions. At least one is required."""
    buckets: Annotated[Sequence[Bucket], changes.BUCKET] = ()
    """The buckets to create, each with its `regions`."""
    users: Annotated[Sequence[User], changes.USER] = ()
    """The users to create, each with its `regions`."""
    substrate: Annotated[
        Literal["processes", "containers", "hosts", "kubernetes"],
        changes.LOCAL_SUBSTRATE,
        changes.SUBSTRATE,
        CONVERTED,
    ] = "processes"
    """Where the nodes run. Processes and containers run on the machine you deploy from."""
    hosts: Sequence[Host] = ()
    """The machines to deploy to. Required with `substrate: hosts`."""
    image: Annotated[Text | None, changes.RESTART] = None
    """The container image. The default for containers is `rucket:latest`. Required for
    Kubernetes."""
    bind: Annotated[Text | None, changes.RESTART, CONVERTED] = None
    """The IP address that nodes listen on. The default is `0.0.0.0` on hosts and `127.0.0.1`
    elsewhere."""
    replicate: Annotated[Flag, changes.REGION_SET] = False
    """Replicate buckets, objects and users between all regions."""
    data: Annotated[Literal["keep", "delete"], changes.DEPLOYMENT_OPTION, CONVERTED] = "keep"
    """Whether removing a node may erase its data. An erasure also needs consent in that run."""
    start_timeout_s: Annotated[Number, changes.DEPLOYMENT_OPTION] = 60
    """How many seconds a node may take to become ready."""
    settings: Annotated[Settings, changes.RESTART] = Field(default_factory=dict, repr=False)
    """Sections of `rucket.toml` for every region."""
    endpoint: Annotated[Endpoint | None, changes.SERVICE] = None
    """Run a load balancer in front of the regions."""
    tls: Annotated[Tls | None, changes.TLS] = None
    """Serve HTTPS. Use `{}` for the default options. Outside loopback, a stack needs this field or
    `allow_plain_http`.
    """
    allow_plain_http: Annotated[Flag, changes.TLS] = False
    """Allow plain HTTP outside loopback, which exposes new secret keys and objects to the
    network."""
    encryption: Annotated[Encryption | None, changes.ENCRYPTION] = None
    """Generate a master key. Use `{}` for the default options, and save the key with `rucketctl
    secrets`."""
    monitoring: Annotated[Monitoring | None, changes.SERVICE] = None
    """Collect metrics and evaluate the alert rules. Use `{}` for the default options."""
