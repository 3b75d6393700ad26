"""A refused deletion of a user, group or role changes nothing."""

from types import SimpleNamespace

import pytest

from rucket.console.api import ApiError, parse_xml
from rucket.console.pages.identity.deletion import delete_holder
from rucket.console.pages.identity.kinds import USER
from tests.console.client import text_of
from tests.console.people import allow, new_user, policy, unique

_MANAGED = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
_DENY = {"Effect": "Deny", "Resource": "*"}


@pytest.mark.parametrize("kind", ["user", "group", "role"])
@pytest.mark.parametrize("denied", ["iam:Delete*Policy", "iam:Detach*", "admin:GrantAdminActions"])
def test_every_permission_is_checked_before_the_first_removal(console, sign_in, iam, kind, denied):
    name = unique(kind)
    selector = {f"{kind.title()}Name": name}
    new_user(iam, name=name)
    if kind == "group":
        iam.create_group(**selector)
        iam.add_user_to_group(UserName=name, **selector)
    elif kind == "role":
        principal = {"AWS": iam.get_user(UserName=name)["User"]["Arn"]}
        trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": principal})
        iam.create_role(AssumeRolePolicyDocument=trust, **selector)
    getattr(iam, f"attach_{kind}_policy")(PolicyArn=_MANAGED, **selector)
    inline = policy({**_DENY, "Action": "admin:ListJobs"})
    getattr(iam, f"put_{kind}_policy")(PolicyName="own", PolicyDocument=inline, **selector)
    desk = sign_in(*new_user(iam, allow(["iam:*", "admin:*"]), {**_DENY, "Action": denied}))
    path = f"/identity/{kind}s/delete?name={name}"

    response = desk.post(path)

    assert iam.list_access_keys(UserName=name)["AccessKeyMetadata"]
    assert len(iam.list_groups_for_user(UserName=name)["Groups"]) == (kind == "group")
    assert getattr(iam, f"list_attached_{kind}_policies")(**selector)["AttachedPolicies"]
    assert "nothing was changed" in text_of(response)
    assert f"Deleted the {kind}" in text_of(console.post(path))


def test_administrators_do_not_lock_themselves_out_halfway(sign_in, iam):
    name = unique("admins")
    key = new_user(iam, name=name)
    iam.create_group(GroupName=name)
    iam.put_group_policy(GroupName=name, PolicyName="all", PolicyDocument=policy(allow("iam:*")))
    iam.add_user_to_group(GroupName=name, UserName=name)

    assert "You are a member" in text_of(sign_in(*key).post(f"/identity/groups/delete?name={name}"))
    assert iam.get_group(GroupName=name)["Users"]


async def test_an_interrupted_deletion_names_what_is_gone():
    async def iam(action, **_parameters):
        if action == "DeleteUser":
            raise ApiError(409, "DeleteConflict", "The user has a new key.")
        key = "<member><AccessKeyId>OLD</AccessKeyId></member>"
        return parse_xml(f"<R><AccessKeyMetadata>{key}</AccessKeyMetadata></R>")

    api, user = SimpleNamespace(iam=iam), SimpleNamespace(arn="root")
    with pytest.raises(ApiError) as raised:
        await delete_holder(USER, SimpleNamespace(api=api, user=user, query={"name": "app"}))

    assert "already removed the access key OLD." in raised.value.explanation


async def test_a_service_key_that_survives_on_an_earlier_page_is_not_reported_as_deleted():
    outage = ApiError(503, "ServiceUnavailable", "Region us does not confirm changes.")
    keys, refusals = ["STAYS", "GOES"], [ApiError(409, "DeleteConflict", "It has keys."), outage]

    async def iam(action, **_parameters):
        if action == "DeleteUser":
            raise refusals.pop(0)
        return parse_xml("<R/>")

    async def admin(method, path, query=None):
        if method == "DELETE":
            if path.endswith("GOES"):
                keys.remove("GOES")
            raise outage
        is_first = "after" not in query
        listed = [{"access_key_id": key} for key in (keys[:1] if is_first else keys[1:])]
        return {"service_keys": listed, "next": "STAYS" if is_first and keys[1:] else ""}

    api, user = SimpleNamespace(iam=iam, admin=admin), SimpleNamespace(arn="root", account_id="1")
    with pytest.raises(ApiError) as raised:
        await delete_holder(USER, SimpleNamespace(api=api, user=user, query={"name": "app"}))

    assert "The user may still have access in every region." in raised.value.explanation
