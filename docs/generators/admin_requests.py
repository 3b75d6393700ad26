"""The descriptions in the admin API reference. Request fields come from the server's own types."""

from typing import Any, Final

import msgspec

from rucket.model.bucket_settings import ADMIN_SETTINGS
from rucket.service.geo.absence import AbsenceChange
from rucket.service.geo.comparison.reports import ResolveRequest
from rucket.service.geo.override import ServeRequest
from rucket.service.geo.requests import conflict_erasure
from rucket.wire.admin import api, geo, sessions
from rucket.wire.admin.account import UserStatus
from rucket.wire.admin.account_policies import AccountSimulation, PolicyCheck
from rucket.wire.admin.compatibility import CompatibilityChange
from rucket.wire.admin.events import Selection
from rucket.wire.admin.policy_simulation import Simulation
from rucket.wire.admin.service_keys import KeyChange, NewKey
from rucket.wire.admin.setting_routes import request_type
lazy from rucket.model.buckets.admin_setting import AdminSetting

Route = tuple[str, str, type[msgspec.Struct] | None]


def _setting(path: str, subject: str, change: type[msgspec.Struct] | None) -> list[Route]:
    """Describes the routes of a setting. Without `change`, the body is the same as for a bucket."""
    body = (
        "The value null removes a field." if change else "The fields are the same as for a bucket."
    )
    return [
        (f"GET /_admin/v1/{path}", f"Returns {subject}.", None),
        (f"PUT /_admin/v1/{path}", f"Changes the given fields. {body}", change),
        (f"DELETE /_admin/v1/{path}", "Removes the setting.", None),
    ]


def _bucket_setting(setting: AdminSetting[Any]) -> list[Route]:
    subject = f"a bucket's {setting.noun}{_RESPONSES.get(setting.name, '')}"
    return _setting(f"buckets/{{name}}/{setting.name}", subject, request_type(setting))


_RESPONSES: Final = {
    "quota": " and [usage](../guides/buckets.md#bucket-quotas). A limit that is not set is null",
    "compression": (
        ". The `algorithm` is `zstd`, `none`, or null if the bucket follows the server's `default`"
    ),
}
"""What the responses of some settings contain besides their fields."""

_PAGES: Final = "To get the next page, pass `next` as the query parameter `after`."

SECTIONS: Final[dict[str, list[Route]]] = {
    "Server and users": [
        (
            "GET /_admin/v1/info",
            "Returns the server's version, region, node ID and start time.",
            None,
        ),
        (
            "GET /_admin/v1/users?search=&after=&limit=",
            (
                "Returns all `users`. If you set any query parameter, the response is instead one "
                "page of the users whose names contain `search`. To get the next page, pass the "
                "value of `next` as `after`."
            ),
            None,
        ),
        (
            "POST /_admin/v1/users",
            "Creates a user. The response is the only place where the secret key appears.",
            api._CreateUser,
        ),
        ("GET /_admin/v1/users/{name}", "Returns a user.", None),
        (
            "PATCH /_admin/v1/users/{name}",
            "Updates the given fields and returns the user.",
            api._UpdateUser,
        ),
        (
            "DELETE /_admin/v1/users/{name}",
            "Deletes a user. Fails with 409 `UserOwnsBuckets` if the user still owns buckets.",
            None,
        ),
        ("GET /_admin/v1/users/{name}/access-keys", "Returns the user's `access_keys`.", None),
        (
            "POST /_admin/v1/users/{name}/access-keys",
            ("Creates an access key. The response is the only place where the secret key appears."),
            api._CreateAccessKey,
        ),
        (
            "DELETE /_admin/v1/users/{name}/access-keys/{access_key_id}",
            "Deletes an access key.",
            None,
        ),
    ],
    "Limits and compression": [
        *(route for each in ADMIN_SETTINGS for route in _bucket_setting(each)),
        (
            "GET /_admin/v1/quotas",
            f"Returns a page of `quotas`, which can be empty. {_PAGES}",
            None,
        ),
        *_setting("users/{name}/rate-limits", "the rate limits of an account's root user", None),
        *_setting("accounts/{name}/users/{user}/rate-limits", "an IAM user's rate limits", None),
        *_setting(
            "accounts/{name}/rate-limits",
            "the rate limits that an account's users share. `name` can be the account's ID",
            None,
        ),
        (
            "GET /_admin/v1/rate-limits",
            f"Returns a page of `rate_limits`, which can be empty. {_PAGES}",
            None,
        ),
        (
            "GET /_admin/v1/reached-limits",
            "Returns the `limits` reached in the last 15 minutes, and the `missing_nodes`.",
            None,
        ),
        *_setting("accounts/{name}/quota", "an account's quota and usage", None),
        ("GET /_admin/v1/account-quotas", f"Returns a page of `quotas`. {_PAGES}", None),
    ],
    "Your own account": [
        (
            "GET /_admin/v1/account/buckets?search=&after=&limit=",
            (
                "Returns a page of the account's `buckets` whose names contain `search`. Without "
                "`s3:ListAllMyBuckets`, the page contains only the buckets that you may list. The "
                "request fails if a policy explicitly denies that action. To get the next page, "
                "pass the value of `next` as `after`. The routes in this section are available in "
                "every account and do not require admin permissions."
            ),
            None,
        ),
        (
            "GET /_admin/v1/account/buckets/{name}",
            (
                "Returns a bucket's `size_bytes`, `object_count`, counts of noncurrent versions "
                "and uploads, and whether it has `versioning`, `object_lock` or a `public` policy "
                "or ACL. `importing` is true while an import blocks writes. "
                "`acls` is `enabled`, `disabled` or `ignored`. If `public_acls_apply` is "
                "true, individual objects can be public even if the bucket is not. "
                "A field is null if you lack the S3 permission to read that information. The "
                "`quota` of another account's bucket is always null. With `senders=true`, "
                "`senders` lists up to 20 buckets that replicate or send access logs to the "
                "bucket, if you may delete it."
            ),
            None,
        ),
        (
            "GET /_admin/v1/account/features",
            (
                "Returns the storage classes, encryption keys, replication targets and "
                "notification targets that your account can use in bucket settings."
            ),
            None,
        ),
        (
            "GET /_admin/v1/account/users?search=&after=&limit=",
            "Returns a page of the account's IAM `users` whose names contain `search`.",
            None,
        ),
        (
            "PATCH /_admin/v1/account/users/{name}",
            (
                "Disables or enables an IAM user, and returns its `arn` and `disabled`. See "
                "[Disable a user](authorization.md#disable-a-user) for the other "
                "permissions that it needs."
            ),
            UserStatus,
        ),
        (
            "POST /_admin/v1/account/policy/check",
            (
                "Validates a policy without storing it. The `type` is `bucket`, `identity` or "
                "`trust`. The response has the fields `valid`, `error` and `warnings`. IAM's size "
                "quotas are checked only when a policy is stored."
            ),
            PolicyCheck,
        ),
        (
            "POST /_admin/v1/account/policy/simulate",
            (
                "Simulates a request to one of the account's buckets by an anonymous client or a "
                "`user`, `role` or `group` of the account. Simulating another identity also "
                "requires "
                "`iam:SimulatePrincipalPolicy`, and testing a `policy` requires "
                "`s3:PutBucketPolicy`. If you lack `s3:ListBucket`, the simulation ignores the "
                "object's owner, ACL and tags."
            ),
            AccountSimulation,
        ),
    ],
    "Monitoring": [
        (
            "GET /_admin/v1/overview",
            (
                "Returns the `state` of the region, its `nodes` with their devices, the status of "
                "replication to other `regions`, and the current `problems`. This route and the "
                "next two also work without a quorum."
            ),
            None,
        ),
        (
            "GET /_admin/v1/problems",
            (
                "Returns the `state` of the region, the current "
                "[`problems` and `notices`](../guides/monitoring.md#problems-and-notices) with "
                "their runbooks, and the `unchecked_nodes`, which have not reported their status "
                "recently. A symptom follows its cause, and has that problem's summary as `cause`."
            ),
            None,
        ),
        (
            "GET /_admin/v1/history?range=&node=",
            (
                "Returns `series` of request rates, error rates, latency percentiles and disk "
                "usage, with one value for each of the `times`. A value is `null` if nothing was "
                "measured. `range` is `1h`, `24h` (the default), `7d` or `30d`. Without `node`, "
                "the figures cover all nodes except the `missing_nodes`."
            ),
            None,
        ),
        (
            "GET /_admin/v1/account/buckets/{name}/history?range=",
            (
                "Returns the size and object count of a bucket over time, in the same format as "
                "the previous route. The last point is the exact current value. The bucket must "
                "belong to your account. The sizes of noncurrent versions are null if you lack "
                "`s3:ListBucketVersions`."
            ),
            None,
        ),
    ],
    "Service keys": [
        (
            "GET /_admin/v1/service-keys?user=&all=&after=&limit=",
            (
                "Returns a page of the requester's `service_keys`. Set `user` to list another "
                "user's keys, or `all=true` to list the keys of all users. To get the next page, "
                "pass the value of `next` as `after`. Users do not need admin permissions to "
                "manage [their own keys](authorization.md#who-may-manage-keys)."
            ),
            None,
        ),
        (
            "POST /_admin/v1/service-keys",
            (
                "Creates a key. The response is the only place where the secret key appears. "
                "`expiration` is a time in RFC 3339 format."
            ),
            NewKey,
        ),
        ("GET /_admin/v1/service-keys/{access_key_id}", "Returns a key.", None),
        (
            "PATCH /_admin/v1/service-keys/{access_key_id}",
            (
                "Updates the given fields and returns the key. To remove the key's `policy` or "
                "`expiration`, set that field to `null`."
            ),
            KeyChange,
        ),
        ("DELETE /_admin/v1/service-keys/{access_key_id}", "Deletes a key.", None),
    ],
    "Buckets": [
        (
            "GET /_admin/v1/buckets",
            (
                "Returns up to 500 `buckets` with their owners and sizes. To get the next page, "
                "pass the value of `next` as the query parameter `after`."
            ),
            None,
        ),
        (
            "PUT /_admin/v1/buckets/{name}/owner",
            "Transfers a bucket and its objects to another user.",
            api._ChangeBucketOwner,
        ),
        (
            "POST /_admin/v1/buckets/{name}/ignore-acls",
            "Makes a bucket [ignore ACLs](../guides/buckets.md#buckets-that-ignore-acls).",
            None,
        ),
        (
            "GET /_admin/v1/buckets/{name}/compatibility",
            "Returns the bucket's values for `strip_leading_slashes` and `expire_uploads`.",
            None,
        ),
        (
            "PATCH /_admin/v1/buckets/{name}/compatibility",
            ("Changes the bucket's [MinIO behaviors](minio.md#the-minio-profile)."),
            CompatibilityChange,
        ),
        (
            "POST /_admin/v1/policy/simulate",
            (
                "Simulates a request. Returns whether it is `allowed`, the `reason`, and the "
                "deciding rule."
            ),
            Simulation,
        ),
        (
            "GET /_admin/v1/replication/{bucket}",
            "Returns the progress of the bucket's replication `targets`.",
            None,
        ),
        (
            "POST /_admin/v1/replication/{bucket}/retry",
            (
                "Retries rejected versions. With `all`, it also compares the versions that were "
                "already replicated."
            ),
            api._RetryReplication,
        ),
    ],
    "Devices and jobs": [
        (
            "GET /_admin/v1/devices",
            (
                "Returns this node's `devices` with their state and free space. A machine with "
                "parity returns the devices of all its nodes, each with its `node`, and lists "
                "the `unchecked_nodes` that are down."
            ),
            None,
        ),
        (
            "GET /_admin/v1/devices/{number}/losses",
            (
                "Returns a page of the `objects` that were on a lost device. Use the query "
                "parameter `after` to continue. An object's `supplier` is a region that has its "
                "data, and its `unchecked_regions` could not be queried."
            ),
            None,
        ),
        (
            "DELETE /_admin/v1/devices/{number}",
            "Forgets a [dead device](../guides/devices.md#forgetting-a-dead-device).",
            None,
        ),
        (
            "POST /_admin/v1/devices/{number}/replace",
            (
                "Puts the [empty disk](../guides/devices.md#replacing-a-disk) at the path of a "
                "lost device into use. A single server gives up the objects on the lost disk."
            ),
            None,
        ),
        (
            "GET /_admin/v1/master-keys",
            (
                "Returns the [state and usage](../guides/encryption.md#key-states) of all "
                "master `keys`."
            ),
            None,
        ),
        (
            "GET /_admin/v1/cluster-secrets",
            (
                "Returns the `state` of a [change of the cluster secret]"
                "(../guides/cluster.md#changing-the-secret), and the secret IDs of all `nodes`."
            ),
            None,
        ),
        (
            "GET /_admin/v1/jobs",
            (
                "Returns the [background jobs](../guides/jobs.md) of all `nodes`, and "
                "the jobs that are `paused`. Each job has its `last_cycle` with a `result`, and "
                "its `next_cycle_ms`. This route also works without a quorum."
            ),
            None,
        ),
        ("POST /_admin/v1/jobs/{name}", "Pauses or resumes a job on all nodes.", api._SetPaused),
        ("POST /_admin/v1/jobs/{name}/start", "Runs a job immediately.", None),
    ],
    "Set-aside events": [
        (
            "GET /_admin/v1/set-aside-events",
            "Returns the `targets` with the number and size of their set-aside events.",
            None,
        ),
        (
            "GET /_admin/v1/set-aside-events/{target}?after=&limit=",
            "Returns a page of a target's `events`. To continue, pass `next` as `after`.",
            None,
        ),
        (
            "POST /_admin/v1/set-aside-events/{target}/retry",
            "Makes the selected events due. Set either `all`, or `key` (`BUCKET/KEY`) or `id`.",
            Selection,
        ),
        (
            "POST /_admin/v1/set-aside-events/{target}/discard",
            "Deletes the selected events, and returns their `count`.",
            Selection,
        ),
    ],
    "Temporary credentials": [
        (
            "POST /_admin/v1/sessions/revoke",
            (
                "[Revokes sessions](../guides/single-sign-on.md#revoke-sessions). Set "
                "exactly one field. "
                "As an exception, you can combine `issuer` with `subject`."
            ),
            sessions.Revocation,
        ),
    ],
    "Nodes of a cluster": [
        (
            "GET /_cluster/status",
            "Returns this node's view of the cluster. It works even if there is no leader.",
            None,
        ),
        (
            "GET /_cluster/nodes",
            (
                "Returns all `nodes`. The field `left` shows a node's remaining repair work. It is "
                "null if unknown, and a lower bound while `is_counting` is true. The field "
                "`repair` estimates `remaining_bytes`, `bytes_per_s` and `remaining_s`, each of "
                "which is null if unknown."
            ),
            None,
        ),
        (
            "POST /_cluster/nodes",
            "Adds a node and returns the fraction of all stored data that has to move.",
            api._AddNode,
        ),
        (
            "DELETE /_cluster/nodes/{name}",
            (
                "Removes a node and returns the fraction of all stored data that has to move. "
                "Accepts the query parameters `force=true` and `dry_run=true`."
            ),
            None,
        ),
        (
            "POST /_cluster/nodes/{name}/maintenance",
            (
                "Starts a [maintenance "
                "window](../guides/cluster.md#when-a-node-stays-down) and returns its "
                "end time. A duration of 0 ends the window."
            ),
            api._Maintenance,
        ),
        (
            "GET /_cluster/upgrade",
            (
                "Returns whether the upgrade is "
                "[finalized](../guides/upgrades.md#finalizing-and-rolling-back), and any obstacles."
            ),
            None,
        ),
        ("POST /_cluster/upgrade", "Finalizes the upgrade.", None),
        (
            "GET /_cluster/objects",
            (
                "Returns the nodes that hold an object. The query parameters are `bucket`, `key` "
                "and optionally `version_id`."
            ),
            None,
        ),
        (
            "GET /_cluster/ok-to-stop",
            (
                "Checks whether the nodes in `?nodes=a,b` can be [stopped "
                "safely](../guides/cluster.md#checking-before-you-stop-or-erase-nodes). "
                "An entry such as `a:2` or `a:/data2` names a device. Returns `is_safe`, the "
                "cluster's current `tolerance`, "
                "the `reasons`, and a sample of the `objects` at risk. The HTTP status is 200 "
                "whether or not it is safe to stop the nodes."
            ),
            None,
        ),
        (
            "GET /_cluster/safe-to-destroy",
            (
                "Checks whether the nodes in `?nodes=a,b` can be erased safely. Add `strict=true` "
                "to require full redundancy. The response has the same form as for `ok-to-stop`."
            ),
            None,
        ),
        (
            "GET /_cluster/layout",
            (
                "Compares the current layout with the layout for `?fragments_per=disk` or `node`, "
                "and changes nothing. Returns the usable space and the tolerated failures `before` "
                "and `after`, the `pending_bytes` to rewrite, `warnings` and the `next_step`. The "
                "request reads the metadata of all objects."
            ),
            None,
        ),
        (
            "GET /_cluster/lost-objects",
            (
                "Returns a page of [unreadable "
                "`objects`](../guides/disaster-recovery.md#lost-objects). To "
                "get the next page, pass the value of `next` as the query parameter `after`."
            ),
            None,
        ),
        (
            "GET /_cluster/rebalance",
            (
                "Returns whether rebalancing is paused, the work that is `left` on each node, and "
                "each node's `repair` estimate."
            ),
            None,
        ),
        ("POST /_cluster/rebalance", "Pauses or resumes rebalancing.", api._SetPaused),
    ],
    "Regions": [
        (
            "GET /_geo/status",
            (
                "Returns the state of replication to each other region. With `incoming=true`, the "
                "other regions are also asked for the changes that they have not sent."
            ),
            None,
        ),
        (
            "POST /_geo/verify",
            (
                "Starts a "
                "[comparison]"
                "(../guides/regions.md#comparing-and-repairing-regions) "
                "with all regions and returns a `token`. Every region also reads its stored data, "
                "at up to `max_bytes_per_s`, unless `data` is false."
            ),
            None,
        ),
        (
            "GET /_geo/verify?token=",
            (
                "Returns the `result` of the last comparison, and the details for each of the "
                "`regions`. With a token, the result is `running` until a comparison that began "
                "after your request has finished or failed. Only `equal` means success. It "
                "covers the stored data only if `is_data_read` is true, which needs a token."
            ),
            None,
        ),
        (
            "POST /_geo/resolve",
            "Starts a comparison to `keep` or `delete` undecided versions. Returns a `token`.",
            ResolveRequest,
        ),
        (
            "POST /_geo/join",
            "Merges this region with the other regions, or previews the merge.",
            geo._Join,
        ),
        (
            "POST /_geo/serve",
            (
                "Makes a region that is catching up serve clients at once. With "
                "`first_deployment`, it only stops waiting for regions that do not respond."
            ),
            ServeRequest,
        ),
        (
            "GET /_geo/conflicts",
            (
                "Returns the versions that lost a write conflict. Accepts the query parameters "
                "`bucket` and `after`."
            ),
            None,
        ),
        (
            "POST /_geo/conflicts/restore",
            "Makes a losing version the current version.",
            geo._Restore,
        ),
        (
            "POST /_geo/conflicts/erase",
            (
                "Erases the hidden versions of a bucket or key in all regions that respond, except "
                "for locked versions. Returns the `state` and the counts of each of the `regions`. "
                "A region that has `failed` may still hold its versions. While `next_after` is not "
                "empty, repeat the request with that value as `after`."
            ),
            conflict_erasure.Erasure,
        ),
        (
            "POST /_geo/away",
            (
                "Declares one or several regions [away](../guides/regions.md#long-outages) in all "
                "surviving regions, and moves their homes here. If `away` is false, it cancels "
                "the declaration. Returns `away_since_ms`, the `unnotified` survivors, and the "
                "`home_count` of the homes that remain. Repeat the request until that count is 0."
            ),
            AbsenceChange,
        ),
        (
            "GET /_geo/buckets/{name}",
            (
                "Returns the bucket's [multi-region "
                "settings](../guides/regions.md#per-bucket-settings)."
            ),
            None,
        ),
        (
            "PUT /_geo/buckets/{name}",
            (
                "Updates the bucket's multi-region settings. The body has four optional string "
                "fields: `home_region`, `consistency`, `reads` and `conditional_writes`."
            ),
            None,
        ),
    ],
}
