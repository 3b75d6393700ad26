"""The pages for users, groups, roles, policies, service keys and accounts."""

import json
import re
from collections.abc import Callable
from typing import Any

import httpx
import pytest
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as Keys
from botocore.exceptions import ClientError

from tests.console.client import ConsoleClient, text_of
from tests.console.html_forms import Form, address_of, press
from tests.console.people import allow, new_user, policy, unique
from tests.console.servers import client_of
from tests.support.server import ROOT, Credentials, RucketProcess

SignIn = Callable[..., ConsoleClient]
_READ_ONLY = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
_MARKUP = '"></textarea><img src=x onerror=alert(1)>'
_KEYS = "/identity/service-keys"


def _new_key(response: httpx.Response) -> tuple[str, str]:
    assert response.headers["cache-control"] == "no-store"
    found = re.search(r"Access key ID (\S+) Secret key (\S+)", text_of(response))
    assert found, text_of(response)
    return found[1], found[2]


def _detail(plural: str, name: str) -> str:
    return f"/identity/{plural}/detail?name={name}"


def test_a_user_is_created_given_permissions_and_deleted_with_them(
    console: ConsoleClient, sign_in: SignIn, iam: Any, bucket: str
) -> None:
    name, group = unique("ann"), unique("team")
    path = _detail("users", name)
    key_id, secret = _new_key(Form(console, "/identity/users").save(name=name))
    assert key_id in console.get(path).text
    assert secret not in console.get(path).text
    assert "already exists" in Form(console, "/identity/users").error(name=name)
    user = sign_in(key_id, secret)
    assert "no access to any bucket" in text_of(user.get("/buckets"))

    Form(console, "/identity/groups").save(name=group)
    Form(console, _detail("groups", group), "/attach").save(choice=_READ_ONLY)
    Form(console, path, "/membership").save(choice=group)
    assert bucket in text_of(user.get("/buckets", params={"search": bucket}))
    simulator = Form(console, path, "/simulate")
    assert "AmazonS3ReadOnlyAccess allows" in text_of(simulator.save(resource=f"{bucket}/k"))
    assert "No policy allows" in text_of(simulator.save(action="s3:PutObject"))

    Form(console, path, "/attach").save(choice=_READ_ONLY)
    Form(console, path, "/boundary").save(choice=_READ_ONLY)
    Form(console, path, "/tag").save(key="team", value="blue")
    Form(console, f"/identity/users/inline?name={name}").save(
        name="own", policy=policy(allow("s3:*"))
    )
    assert "boundary does not allow" in text_of(simulator.save(action="s3:PutObject"))
    assert "team: blue" in text_of(console.get(path))
    for label in ("Remove the permissions boundary", "Remove the tag team", "Deactivate"):
        assert press(console, path, label).status_code == 204
    assert not {"Tags", "PermissionsBoundary"} & iam.get_user(UserName=name)["User"].keys()
    assert iam.list_access_keys(UserName=name)["AccessKeyMetadata"][0]["Status"] == "Inactive"

    assert press(console, path, "Delete").status_code == 204
    assert console.get(path).status_code == 404
    assert "has no members" in text_of(console.get(_detail("groups", group)))


def test_a_deletion_that_is_not_allowed_removes_nothing(sign_in: SignIn, iam: Any) -> None:
    name, own_name = unique("kept"), unique("admin")
    new_user(iam, allow("s3:*"), name=name)
    denial = allow("iam:DeleteUser", f"arn:aws:iam::*:user/{name}", Effect="Deny", Sid="Keep")
    admin = sign_in(*new_user(iam, allow("iam:*"), denial, name=own_name))

    refusal = text_of(press(admin, _detail("users", name), "Delete"))
    assert f"Statement Keep of the policy user/{own_name}/own denies it" in refusal
    assert "signed in as" in text_of(press(admin, _detail("users", own_name), "Delete"))
    assert admin.post("/identity/users/key").status_code == 400
    for each in (name, own_name):
        assert len(iam.list_access_keys(UserName=each)["AccessKeyMetadata"]) == 1
        assert iam.list_user_policies(UserName=each)["PolicyNames"] == ["own"]


def test_a_group_is_deleted_with_its_memberships(console: ConsoleClient, iam: Any) -> None:
    group, names = unique("group"), [unique("member") for _ in range(2)]
    path = _detail("groups", group)
    iam.create_group(GroupName=group)
    iam.attach_group_policy(GroupName=group, PolicyArn=_READ_ONLY)
    for name in names:
        iam.create_user(UserName=name)
        assert name in console.get("/identity/users/choices", params={"search": name}).text
        Form(console, path, "/membership").save(choice=name)
    press(console, path, f"Remove {names[0]}")
    assert [user["UserName"] for user in iam.get_group(GroupName=group)["Users"]] == names[1:]
    assert press(console, path, "Delete").status_code == 204
    assert iam.list_groups_for_user(UserName=names[1])["Groups"] == []


def test_every_page_works_without_permissions(sign_in: SignIn, iam: Any) -> None:
    name = unique("nobody")
    user = sign_in(*new_user(iam, name=name))
    for plural in ("users", "groups", "roles", "policies", "accounts"):
        page = user.get(f"/identity/{plural}")
        assert "No policy of the user or role allows it" in text_of(page)
    for plural in ("users", "groups", "roles"):
        assert "was denied" in text_of(user.get(_detail(plural, name)))
    assert "Enter the policy's ARN" in text_of(user.get("/identity/policies/choices", htmx=True))
    assert "No service keys yet" in text_of(user.get(_KEYS))


def test_a_user_named_like_a_relative_path_has_a_page(console: ConsoleClient, iam: Any) -> None:
    iam.create_user(UserName="..")
    path = address_of(console.get("/identity/users", params={"search": ".."}), "..")
    assert "user/.." in text_of(console.get(path))
    assert press(console, path, "Delete").status_code == 204


@pytest.mark.parametrize("plural", ["users", "groups"])
def test_a_search_finds_names_on_all_pages(console: ConsoleClient, iam: Any, plural: str) -> None:
    prefix, title = unique("zz-paged"), plural[:-1].title()
    for number in range(51 if plural == "users" else 101):
        getattr(iam, f"create_{title.lower()}")(**{f"{title}Name": f"{prefix}-{number:03}"})
    page, found = console.get(f"/identity/{plural}", params={"search": prefix.upper()}), []
    while True:
        found += re.findall(rf"</svg>{prefix}-(\d+)<", page.text)
        if "Next page" not in page.text:
            break
        page = console.get(address_of(page, "Next page"))
    assert found == [f"{each:03}" for each in range(number + 1)]


def test_an_inline_policy_replaces_neither_a_namesake_nor_a_later_change(
    console: ConsoleClient, iam: Any
) -> None:
    name = unique("user")
    new_user(iam, allow("s3:GetObject", f"arn:aws:s3:::b/{_MARKUP}+%41"), name=name)
    before = iam.get_user_policy(UserName=name, PolicyName="own")["PolicyDocument"]
    path, other = f"/identity/users/inline?name={name}", policy(allow("s3:*"))
    assert "<img src=x" not in console.get(f"{path}&policy=own").text
    assert "already has a policy" in Form(console, path).error(name="own", policy=other)
    stale = Form(console, f"{path}&policy=own")
    stale.save()
    assert iam.get_user_policy(UserName=name, PolicyName="own")["PolicyDocument"] == before
    iam.put_user_policy(UserName=name, PolicyName="own", PolicyDocument=other)
    assert "has changed" in stale.error()


def test_a_role_keeps_what_its_form_does_not_change(console: ConsoleClient, iam: Any) -> None:
    name = unique("role")
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "1" * 12}})
    Form(console, "/identity/roles/edit").save(name=name, description=_MARKUP, policy=trust)
    iam.update_role(RoleName=name, MaxSessionDuration=5000)
    before, path = iam.get_role(RoleName=name)["Role"], f"/identity/roles/edit?name={name}"
    for shown in (path, _detail("roles", name), "/identity/roles"):
        assert "<img src=x" not in console.get(shown).text
    Form(console, path).save()
    assert iam.get_role(RoleName=name)["Role"] == before

    Form(console, path).save(policy=trust.replace("1" * 12, "2" * 12), duration_s="7200")
    assert iam.get_role(RoleName=name)["Role"]["MaxSessionDuration"] == 7200
    assert "2" * 12 in text_of(console.get(_detail("roles", name)))
    iam.attach_role_policy(RoleName=name, PolicyArn=_READ_ONLY)
    assert press(console, _detail("roles", name), "Delete").status_code == 204


def test_a_policy_keeps_five_versions_and_is_deleted_only_when_unused(
    console: ConsoleClient, iam: Any
) -> None:
    name, group = unique("policy"), unique("group")
    created = Form(console, "/identity/policies/edit").save(name=name, policy=policy(allow("s3:*")))
    path = created.headers["hx-redirect"]
    arn, edit = httpx.URL(path).params["name"], path.replace("/detail", "/edit")

    def versions() -> list[str]:
        return [each["VersionId"] for each in iam.list_policy_versions(PolicyArn=arn)["Versions"]]

    for number in range(4):
        Form(console, edit).save(policy=policy(allow("s3:*", f"arn:aws:s3:::b{number}")))
    assert "deletes the oldest unused version, v1" in text_of(console.get(edit))
    form = Form(console, edit)
    form.error(policy='{"Statement": 1}')
    assert "v1" in versions()
    form.save()
    assert versions() == ["v6", "v5", "v4", "v3", "v2"]
    assert "has changed" in form.error()
    press(console, path, "Restore")
    assert iam.get_policy(PolicyArn=arn)["Policy"]["DefaultVersionId"] == "v5"

    iam.create_group(GroupName=group)
    iam.attach_group_policy(GroupName=group, PolicyArn=arn)
    assert group in text_of(console.get(path))
    assert "still in use" in text_of(press(console, path, "Delete"))
    assert len(versions()) == 5
    press(console, _detail("groups", group), f"Detach {name}")
    assert press(console, path, "Delete").status_code == 204
    assert console.get(path).status_code == 404


def test_a_user_manages_its_own_service_keys(
    sign_in: SignIn, console: ConsoleClient, console_server: RucketProcess, iam: Any, bucket: str
) -> None:
    name, account_id = unique("owner"), iam.get_user()["User"]["UserId"]
    user, narrow = sign_in(*new_user(iam, allow("s3:*"), name=name)), policy(allow("s3:ListBucket"))
    created = Form(user, f"{_KEYS}/edit").save(
        name="job", description=_MARKUP, expiry="7", policy=narrow
    )
    key_id, secret = _new_key(created)
    client = client_of(console_server, "s3", Credentials(name, key_id, secret))
    client.list_objects_v2(Bucket=bucket)
    with pytest.raises(ClientError, match="AccessDenied"):
        client.put_object(Bucket=bucket, Key="k")

    edit = address_of(user.get(_KEYS), "job")
    for page in (user.get(_KEYS), user.get(edit)):
        assert secret not in page.text
        assert "<img src=x" not in page.text
    Form(user, edit).save(name="renamed")
    fields = Form(user, edit).fields
    assert (json.loads(fields["policy"][0]), fields["expiry"]) == (
        json.loads(narrow),
        ["unchanged"],
    )
    assert key_id in console.get(_KEYS, params={"user": f"{account_id}/{name}"}).text
    assert Form(sign_in(key_id, secret), f"{_KEYS}/edit").submit(name="wider").status_code == 403

    press(user, _KEYS, "Disable renamed")
    with pytest.raises(ClientError, match="InvalidAccessKeyId"):
        client.list_objects_v2(Bucket=bucket)
    press(user, _KEYS, "Delete renamed")
    assert "No service keys yet" in text_of(user.get(_KEYS))


def test_an_account_is_created_disabled_and_deleted(
    console: ConsoleClient, sign_in: SignIn
) -> None:
    name = unique("tenant")
    path = _detail("accounts", name)
    first = _new_key(Form(console, "/identity/accounts").save(name=name))
    tenant = sign_in(*_new_key(press(console, path, "Create access key")))
    assert "No users yet" in text_of(tenant.get("/identity/users"))
    assert "only in the root user's account" in text_of(tenant.get("/identity/accounts"))
    press(console, path, f"Delete {first[0]}")
    assert first[0] not in console.get(path).text
    Form(console, path).save(disabled="on")
    assert "Disabled" in text_of(console.get("/identity/accounts", params={"search": name}))
    assert press(console, path, "Delete").status_code == 204
    assert console.get(path).status_code == 404


def test_a_user_and_a_group_that_mc_has_disabled_are_marked(
    console: ConsoleClient, console_server: RucketProcess, iam: Any
) -> None:
    name = unique("Off")
    iam.create_user(UserName=name)
    iam.create_group(GroupName=name)
    for noun, parameter in (("user", "accessKey"), ("group", "group")):
        assert "is disabled" not in text_of(console.get(_detail(f"{noun}s", name)))
        query = f"{parameter}={name}&status=disabled"
        url = f"{console_server.endpoint}/minio/admin/v3/set-{noun}-status?{query}"
        request = AWSRequest("PUT", url)
        S3SigV4Auth(Keys(ROOT.access_key, ROOT.secret_key), "s3", console_server.region).add_auth(
            request
        )
        httpx.put(
            url, headers=dict(request.headers), timeout=60, trust_env=False
        ).raise_for_status()
        assert f"This {noun} is disabled" in text_of(console.get(_detail(f"{noun}s", name)))


def test_a_user_is_disabled_and_enabled(console: ConsoleClient, iam: Any) -> None:
    name = unique("leaver")
    iam.create_user(UserName=name)
    path = _detail("users", name)

    press(console, path, "Disable")
    assert "This user is disabled" in text_of(console.get(path))
    press(console, path, "Enable")
    assert "This user is disabled" not in text_of(console.get(path))
