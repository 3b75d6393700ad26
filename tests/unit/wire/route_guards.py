"""The guard of every route that Rucket adds to S3. Add a row for each new route.

A row has the request, the first action that the route checks, and the bucket or object if the
action can be limited to one. The action is `none` if every signed-in user may send the request.
"""

from typing import NamedTuple

_ADMIN_API = """
GET /_admin/v1/info                                            admin:GetServerInfo
GET /_admin/v1/users                                           admin:ListUsers
POST /_admin/v1/users                                          admin:CreateUser
GET /_admin/v1/users/{name}                                    admin:GetUser
PATCH /_admin/v1/users/{name}                                  admin:UpdateUser
DELETE /_admin/v1/users/{name}                                 admin:DeleteUser
GET /_admin/v1/users/{name}/access-keys                        admin:ListAccessKeys
POST /_admin/v1/users/{name}/access-keys                       admin:CreateAccessKey
DELETE /_admin/v1/users/{name}/access-keys/{access_key_id}     admin:DeleteAccessKey
GET /_admin/v1/service-keys?user=alice                         admin:ListServiceKeys
POST /_admin/v1/service-keys                                   admin:CreateServiceKey
GET /_admin/v1/service-keys/{access_key_id}                    admin:GetServiceKey
PATCH /_admin/v1/service-keys/{access_key_id}                  admin:UpdateServiceKey
DELETE /_admin/v1/service-keys/{access_key_id}                 admin:DeleteServiceKey
GET /_admin/v1/buckets                                         admin:ListBuckets
PUT /_admin/v1/buckets/{name}/owner                            admin:ChangeBucketOwner data
POST /_admin/v1/buckets/{name}/ignore-acls                     admin:IgnoreBucketAcls data
GET /_admin/v1/buckets/{name}/compatibility                    admin:GetBucketCompatibility data
PATCH /_admin/v1/buckets/{name}/compatibility                  admin:SetBucketCompatibility data
GET /_admin/v1/buckets/{name}/quota                            admin:GetBucketQuota data
PUT /_admin/v1/buckets/{name}/quota                            admin:SetBucketQuota data
DELETE /_admin/v1/buckets/{name}/quota                         admin:SetBucketQuota data
GET /_admin/v1/quotas                                          admin:ListBucketQuotas
GET /_admin/v1/buckets/{name}/rate-limits                      admin:GetBucketRateLimits data
PUT /_admin/v1/buckets/{name}/rate-limits                      admin:SetBucketRateLimits data
DELETE /_admin/v1/buckets/{name}/rate-limits                   admin:SetBucketRateLimits data
GET /_admin/v1/buckets/{name}/compression                      admin:GetBucketCompression data
PUT /_admin/v1/buckets/{name}/compression                      admin:SetBucketCompression data
DELETE /_admin/v1/buckets/{name}/compression                   admin:SetBucketCompression data
GET /_admin/v1/users/{name}/rate-limits                        admin:GetUserRateLimits
PUT /_admin/v1/users/{name}/rate-limits                        admin:SetUserRateLimits
DELETE /_admin/v1/users/{name}/rate-limits                     admin:SetUserRateLimits
GET /_admin/v1/accounts/{name}/users/{user}/rate-limits        admin:GetUserRateLimits
PUT /_admin/v1/accounts/{name}/users/{user}/rate-limits        admin:SetUserRateLimits
DELETE /_admin/v1/accounts/{name}/users/{user}/rate-limits     admin:SetUserRateLimits
GET /_admin/v1/accounts/{name}/rate-limits                     admin:GetAccountRateLimits
PUT /_admin/v1/accounts/{name}/rate-limits                     admin:SetAccountRateLimits
DELETE /_admin/v1/accounts/{name}/rate-limits                  admin:SetAccountRateLimits
GET /_admin/v1/accounts/{name}/quota                           admin:GetAccountQuota
PUT /_admin/v1/accounts/{name}/quota                           admin:SetAccountQuota
DELETE /_admin/v1/accounts/{name}/quota                        admin:SetAccountQuota
GET /_admin/v1/rate-limits                                     admin:ListRateLimits
GET /_admin/v1/reached-limits                                  admin:ListReachedLimits
GET /_admin/v1/account-quotas                                  admin:ListAccountQuotas
POST /_admin/v1/policy/simulate                                admin:SimulatePolicy
GET /_admin/v1/replication/{bucket}                            admin:GetReplicationStatus data
POST /_admin/v1/replication/{bucket}/retry                     admin:RetryReplication data
GET /_admin/v1/devices                                         admin:ListDevices
DELETE /_admin/v1/devices/{number}                             admin:ForgetDevice
GET /_admin/v1/devices/{number}/losses                         admin:ListDeviceLosses
POST /_admin/v1/devices/{number}/replace                       admin:ForgetDevice
GET /_admin/v1/overview                                        admin:GetOverview
GET /_admin/v1/problems                                        admin:ListProblems
GET /_admin/v1/history                                         admin:GetHistory
GET /_admin/v1/cluster-secrets                                 admin:ListClusterSecrets
GET /_admin/v1/master-keys                                     admin:ListMasterKeys
GET /_admin/v1/jobs                                            admin:ListJobs
POST /_admin/v1/jobs/{name}                                    admin:PauseJob
POST /_admin/v1/jobs/{name}/start                              admin:StartJob
GET /_admin/v1/set-aside-events                                admin:ListSetAsideEvents
GET /_admin/v1/set-aside-events/{target}                       admin:ListSetAsideEvents
POST /_admin/v1/set-aside-events/{target}/retry                admin:RetrySetAsideEvents
POST /_admin/v1/set-aside-events/{target}/discard              admin:DiscardSetAsideEvents
POST /_admin/v1/sessions/revoke                                admin:RevokeSessions
GET /_cluster/status                                           admin:GetClusterStatus
GET /_cluster/nodes                                            admin:ListNodes
POST /_cluster/nodes                                           admin:AddNode
DELETE /_cluster/nodes/{name}                                  admin:RemoveNode
POST /_cluster/nodes/{name}/maintenance                        admin:SetNodeMaintenance
GET /_cluster/upgrade                                          admin:GetUpgradeStatus
POST /_cluster/upgrade                                         admin:FinishUpgrade
GET /_cluster/rebalance                                        admin:GetRebalanceStatus
POST /_cluster/rebalance                                       admin:PauseRebalance
GET /_cluster/objects?bucket=data&key=k                        admin:GetObjectLocation data
GET /_cluster/ok-to-stop                                       admin:CheckOkToStop
GET /_cluster/safe-to-destroy                                  admin:CheckSafeToDestroy
GET /_cluster/lost-objects                                     admin:ListLostObjects
GET /_cluster/layout                                           admin:GetLayoutPlan
GET /_geo/status                                               admin:GetRegionStatus
GET /_geo/verify                                               admin:GetRegionComparison
POST /_geo/verify                                              admin:CompareRegions
POST /_geo/resolve                                             admin:ResolveRegionGaps data
POST /_geo/join                                                admin:JoinRegions
POST /_geo/serve                                               admin:ServeRegion
GET /_geo/conflicts?bucket=data                                admin:ListConflicts data
POST /_geo/away                                                admin:DeclareRegionAway
POST /_geo/conflicts/erase                                     admin:EraseConflicts data
POST /_geo/conflicts/restore                                   admin:RestoreConflict data
GET /_geo/buckets/{name}                                       admin:GetBucketPlacement data
PUT /_geo/buckets/{name}                                       admin:SetBucketPlacement data
GET /_admin/v1/account/buckets                                 none
GET /_admin/v1/account/buckets/{name}                          s3:ListBucket data
GET /_admin/v1/account/buckets/{name}/history                  s3:ListBucket data
GET /_admin/v1/account/features                                none
GET /_admin/v1/account/users                                   iam:ListUsers
PATCH /_admin/v1/account/users/{name}                          iam:UpdateAccessKey
POST /_admin/v1/account/policy/check                           none
POST /_admin/v1/account/policy/simulate                        s3:GetBucketPolicy data
"""

_MINIO_API = """
GET accountinfo                                                none
GET datausageinfo                                              admin:ListBuckets
GET info                                                       admin:GetServerInfo
PUT set-bucket-quota?bucket=data                               admin:SetBucketQuota data
GET get-bucket-quota?bucket=data                               admin:GetBucketQuota data
PUT add-user?accessKey=data                                    admin:ChooseAccessKey
PUT set-user-status?accessKey=data&status=enabled              iam:UpdateAccessKey
DELETE remove-user?accessKey=data                              iam:DeleteUser
GET user-info?accessKey=data                                   iam:GetUser
GET list-users                                                 iam:ListUsers
PUT update-group-members                                       iam:AddUserToGroup
PUT set-group-status?group=data&status=enabled                 iam:UpdateGroup
GET group?group=data                                           iam:GetGroup
GET groups                                                     iam:ListGroups
PUT add-canned-policy?name=data                                iam:CreatePolicy
DELETE remove-canned-policy?name=data                          iam:DeletePolicy
GET info-canned-policy?name=data                               iam:GetPolicyVersion
GET list-canned-policies                                       iam:ListPolicies
POST idp/builtin/policy/attach                                 iam:AttachUserPolicy
POST idp/builtin/policy/detach                                 iam:DetachUserPolicy
PUT set-user-or-group-policy?policyName=readonly&userOrGroup=data&isGroup=false iam:AttachUserPolicy
GET idp/builtin/policy-entities?user=data                      iam:ListAttachedUserPolicies
PUT add-service-account                                        admin:CreateServiceKey
POST update-service-account?accessKey=data                     admin:UpdateServiceKey
DELETE delete-service-account?accessKey=data                   admin:DeleteServiceKey
GET info-service-account?accessKey=data                        admin:GetServiceKey
GET info-access-key?accessKey=data                             admin:GetServiceKey
GET list-service-accounts?user=alice                           admin:ListServiceKeys
GET list-access-keys-bulk?users=alice&listType=svcacc-only     admin:ListServiceKeys
POST revoke-tokens/builtin?user=alice&fullRevoke=true          admin:RevokeSessions
"""

_S3_EXTENSIONS = """
GET /data?x-rucket-import                                      admin:ImportObjects data
POST /data?x-rucket-import                                     admin:ImportObjects data
GET /data?x-rucket-import-versions                             admin:ImportObjects data
POST /data?x-rucket-import-changes                             admin:ImportObjects data
POST /data/k?x-rucket-import-upload                            admin:ImportObjects data
GET /data?x-rucket-usage                                       s3:ListBucket data
POST /data?x-rucket-empty                                      s3:ListBucket data
GET /data?x-rucket-restore                                     s3:ListBucketVersions data
POST /data?x-rucket-restore                                    s3:ListBucketVersions data
GET /?x-rucket-share                                           none
DELETE /?x-rucket-share                                        none
GET /data/k?x-rucket-conflict                                  admin:ListConflicts data
GET /data/k?x-rucket-metadata                                  s3:GetObject data/k
PUT /data/k?x-rucket-metadata                                  s3:GetObject data/k
POST /data/k?x-rucket-revert&versionId=null                    s3:GetObjectVersion data/k
POST /data/k?x-rucket-share                                    s3:GetObject data/k
GET /data/new?x-rucket-clone                                   s3:GetObject data/k
POST /data/new?x-rucket-clone                                  s3:GetObject data/k
GET /data/new?x-rucket-move                                    s3:GetObject data/k
POST /data/new?x-rucket-move                                   s3:GetObject data/k
"""

_POLICY = {"Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}]}
BODIES = {
    "POST /_admin/v1/service-keys": {"user": "alice"},
    "PATCH /_admin/v1/service-keys/{access_key_id}": {},
    "POST /_geo/resolve": {"action": "delete", "bucket": "data"},
    "POST /_geo/conflicts/erase": {"bucket": "data"},
    "POST /_geo/conflicts/restore": {"bucket": "data", "key": "k", "id": "1"},
    "PATCH /_admin/v1/account/users/{name}": {"disabled": True},
    "POST /_admin/v1/account/policy/simulate": {"action": "s3:ListBucket", "bucket": "data"},
    "PUT add-user": {"secretKey": "a-secret-key"},
    "PUT update-group-members": {"group": "data", "members": []},
    "PUT add-canned-policy": _POLICY,
    "POST idp/builtin/policy/attach": {"policies": ["readonly"], "user": "data"},
    "POST idp/builtin/policy/detach": {"policies": ["readonly"], "user": "data"},
    "PUT add-service-account": {"targetUser": "alice"},
    "POST update-service-account": {},
    "PUT /data/k?x-rucket-metadata": {},
}
"""The documents of the routes that read their body before they authorize the request."""


class Guard(NamedTuple):
    api: str
    method: str
    target: str
    action: str
    resource: str = ""

    @property
    def route(self):
        """The method with the path, and with the subresource for an S3 operation."""
        return f"{self.method} {self.target.partition('&' if self.api == 's3' else '?')[0]}"


GUARDS = [
    Guard(api, *row.split())
    for api, table in (("admin", _ADMIN_API), ("minio", _MINIO_API), ("s3", _S3_EXTENSIONS))
    for row in table.strip().splitlines()
]
