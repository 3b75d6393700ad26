"""Random changes to users, access keys and every kind of entity, made through the services."""

from rucket.model.buckets.quotas import BucketQuota
from rucket.model.buckets.rate_limits import RateLimits
from rucket.model.feature_versions import DECLARED_ACCESS_VERSION
from rucket.service.identity import iam as iam_users
from rucket.service.identity import service_keys, user_administration
from rucket.service.identity.key_wrapping import wrap_key
from rucket.service.identity.user_administration import UserRequest
from rucket.service.identity.users import find_requester
from rucket.service.sessions.revocation import revoke_user
from rucket.state import declarations
from rucket.state.buckets.kept_keys import KEPT_KEY
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import PutEntities
from rucket.state.credentials.key_uses import KEY_USE, KeyUse, instance_of
from rucket.state.credentials.session_kinds import KNOWN_SUBJECT, SESSION_KEY, SessionKey
from rucket.state.declarations import DeclaredLimit, DeclaredSecret, DeclaredValue
from rucket.state.iam.configured_accounts import CONFIGURED_ACCOUNT, ConfiguredAccount
from rucket.state.iam.kinds import GROUP_DISABLED
from rucket.state.iam.legacy_grants import FORMER_HOLDER
from rucket.state.iam.user_facts import ACCOUNT_QUOTA, ACCOUNT_RATE_LIMITS, USER_RATE_LIMITS
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.rows import find_user
from tests.unit.wire.iam_client import S3_FULL, Iam, document, service_model, trusting

_ACTIONS = """
    CreateUser CreateUser CreateUser UpdateUser DeleteUser CreateAccessKey UpdateAccessKey
    DeleteAccessKey PutUserPolicy DeleteUserPolicy TagUser UntagUser CreateGroup UpdateGroup
    DeleteGroup AddUserToGroup RemoveUserFromGroup CreateRole UpdateRole TagRole DeleteRole
    UpdateAssumeRolePolicy CreatePolicy DeletePolicy CreatePolicyVersion DeletePolicyVersion
    SetDefaultPolicyVersion AttachUserPolicy AttachUserPolicy DetachUserPolicy AttachGroupPolicy
    DetachGroupPolicy AttachRolePolicy PutGroupPolicy DeleteGroupPolicy PutUserPermissionsBoundary
    DeleteUserPermissionsBoundary PutRolePermissionsBoundary CreateOpenIDConnectProvider
    DeleteOpenIDConnectProvider
""".split()
_NAMES = "UserName", "NewUserName", "GroupName", "NewGroupName", "RoleName", "PolicyName"
_SERVICE_KEY_ID = "service-key"


async def change_identity(site, chance):
    """Attempts one change. A refusal may raise `S3Error`."""
    changes = _call_iam, _change_account, _change_service_key, _write_entity
    await chance.choices(changes, (14, 3, 2, 1))[0](site, chance)


async def _call_iam(site, chance):
    iam, action = Iam(site.gateway), chance.choice(_ACTIONS)
    account_id = (await iam.GetUser())["User"]["UserId"]
    arn = chance.choice([f"arn:aws:iam::{account_id}:policy/{name}" for name in "ab"] + [S3_FULL])
    policy = document(chance.choice(["Allow", "Deny"]), "s3:*")
    values = {
        **{name: chance.choice("ab") for name in (*_NAMES, "Description")},
        **dict.fromkeys(("PolicyArn", "PermissionsBoundary"), arn),
        "PolicyDocument": trusting(account_id) if "AssumeRole" in action else policy,
        "AssumeRolePolicyDocument": trusting(account_id),
        "VersionId": chance.choice(["v1", "v2"]),
        "Tags": [{"Key": "k", "Value": chance.choice("ab")}],
        "TagKeys": ["k"],
        "NewGroupName": chance.choice("abc"),
        "NewPath": chance.choice(["/", "/a/"]),
        "Status": chance.choice(["Active", "Inactive"]),
        "MaxSessionDuration": chance.choice([3600, 7200]),
        "Url": "https://issuer.example",
        "ClientIDList": [chance.choice("ab")],
        "ThumbprintList": [chance.choice("ab") * 40],
        "OpenIDConnectProviderArn": f"arn:aws:iam::{account_id}:oidc-provider/issuer.example",
    }
    shape = service_model().operation_model(action).input_shape
    if "AccessKeyId" in shape.members:
        if await iam.error_of("GetUser", UserName=values["UserName"]):
            return
        keys = (await iam.ListAccessKeys(UserName=values["UserName"]))["AccessKeyMetadata"]
        values["AccessKeyId"] = chance.choice(keys)["AccessKeyId"] if keys else "A" * 20
    optional = set(shape.members) - {"PermissionsBoundary", "Tags"}
    wanted = sorted({*shape.required_members, *(optional & values.keys())})
    await iam.error_of(action, **{name: values[name] for name in wanted})


async def _change_account(site, chance):
    context, key = site.gateway, user_administration.new_access_key(site.gateway)
    if find_user(site.index, "team") is None:
        await user_administration.create_user(context, UserRequest("team"), key)
        return
    match chance.randrange(5):
        case 0:
            await user_administration.delete_user(context, "team")
        case 1:
            await user_administration.create_access_key(context, "team", key)
        case 2:
            await revoke_user(context, "team")
        case 3:
            if root := find_requester(context, "team"):
                await iam_users.create_iam_user(context, root, chance.choice("ab"), "/")
        case _:
            name, is_disabled = chance.choice("ab"), chance.random() < 0.5
            await user_administration.update_user(
                context, "team", name, f"{name}@example.com", is_disabled=is_disabled
            )


async def _change_service_key(site, chance):
    context, owner = site.gateway, find_user(site.index, "team")
    if owner is None:
        return
    properties = service_keys.KeyProperties(
        chance.choice("ab"),
        chance.choice("ab"),
        document("Allow", "s3:*").encode(),
        context.clock.wall_ms() + 10**9,
        is_disabled=chance.random() < 0.5,
    )
    keys = await service_keys.all_service_keys(context, owner.canonical_id)
    if not keys:
        new = user_administration.NewAccessKey(_SERVICE_KEY_ID, "secret-of-the-key")
        await service_keys.create_service_key(context, owner.canonical_id, new, properties)
    elif chance.random() < 0.3:
        await service_keys.delete_service_key(context, keys[0])
    else:
        await service_keys.update_service_key(context, keys[0], properties, None)


async def _write_entity(site, chance):
    """Commits the writes of the background jobs, and of the MinIO admin API."""
    context = site.gateway
    now_ms = context.clock.wall_ms()
    secret = wrap_key(bytes(32), context.settings.sealing_key)
    writes = [SESSION_KEY.write("session", chance.choice([None, SessionKey(secret, now_ms)]))]
    if instance := instance_of(site.index, _SERVICE_KEY_ID):
        writes.append(KEY_USE.write(_SERVICE_KEY_ID, KeyUse(instance, now_ms, "s3"), "eu"))
    groups = (await Iam(context).ListGroups())["Groups"]
    writes += [GROUP_DISABLED.write(each["GroupId"], chance.random() < 0.5) for each in groups]
    is_recorded = cluster_version(site.index) >= GUARANTEES_VERSION
    if is_recorded:
        writes.append(KNOWN_SUBJECT.write("digest", value=True))
        writes.append(KEPT_KEY.write("bucket", now_ms, "digest"))
        if team := find_user(site.index, "team"):
            limits = chance.choice([None, RateLimits(1), RateLimits(2)])
            writes.append(USER_RATE_LIMITS.write(team.canonical_id, limits))
            writes.append(ACCOUNT_RATE_LIMITS.write(team.canonical_id, limits))
            writes.append(ACCOUNT_QUOTA.write(team.canonical_id, limits and BucketQuota(7)))
    if cluster_version(site.index) >= DECLARED_ACCESS_VERSION:
        fingerprint = chance.choice("ab")
        writes += [
            declarations.DECLARED_VALUE.write("item", DeclaredValue(fingerprint, b"", None)),
            declarations.DECLARED_BEFORE.write("item", value=True, name=fingerprint),
            declarations.DECLARED_BY_NODE.write("eu/", {"item": fingerprint}),
            declarations.DECLARED_SECRET.write("token", DeclaredSecret(secret)),
            declarations.DECLARED_LIMIT.write("id", DeclaredLimit()),
        ]
    if cluster_version(site.index) >= CONFIGURED_ACCOUNT.since_version:
        writes.append(CONFIGURED_ACCOUNT.write("id", ConfiguredAccount(b"fingerprint"), "eu"))
        writes.append(FORMER_HOLDER.write("name", value=True, name="id"))
    await site.commit(PutEntities, tuple(writes), dependencies={} if is_recorded else None)
