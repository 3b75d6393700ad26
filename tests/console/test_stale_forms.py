"""A form never replaces a change that it has not shown."""

import re

import pytest

from tests.console.client import text_of
from tests.console.html_forms import Form, address_of
from tests.console.people import policy, unique

_STALE = "has changed since you opened the page"
_POLICIES = "arn:aws:iam::aws:policy/"


@pytest.fixture
def account(console):
    name = unique("tenant")
    Form(console, "/identity/accounts").save(name=name)
    return f"/identity/accounts/detail?name={name}"


def test_a_stale_form_does_not_enable_an_account_again(console, account):
    stale = Form(console, account, "/edit")
    Form(console, account, "/edit").save(disabled="on")

    assert _STALE in stale.error(email="new@example.com")
    assert "Status Disabled" in text_of(console.get(account))


def test_an_empty_display_name_becomes_the_name_of_the_account(console, account):
    Form(console, account, "/edit").save(display_name=" ")

    assert Form(console, account, "/edit").fields["display_name"] == [account.rpartition("=")[2]]


def test_a_stale_form_does_not_lengthen_the_sessions_of_a_role(console, iam):
    name = unique("role")
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "*"}})
    iam.create_role(RoleName=name, AssumeRolePolicyDocument=trust, MaxSessionDuration=7200)
    stale = Form(console, f"/identity/roles/edit?name={name}")
    iam.update_role(RoleName=name, MaxSessionDuration=3600)

    assert _STALE in stale.error(description="new")


def test_a_stale_form_does_not_remove_the_expiration_of_a_service_key(console):
    name = unique("key")
    Form(console, "/identity/service-keys/edit").save(name=name)
    path = address_of(console.get("/identity/service-keys"), name)
    stale = Form(console, path)
    Form(console, path).save(expiry="1")

    assert _STALE in stale.error(description="new")
    console.post(re.sub("/edit", "/delete", path))


def test_a_stale_page_replaces_neither_a_boundary_nor_a_tag(console, iam):
    name = unique("user")
    iam.create_user(UserName=name)
    boundary, tag = (
        Form(console, f"/identity/users/detail?name={name}", it) for it in ("/boundary", "/tag")
    )
    iam.put_user_permissions_boundary(
        UserName=name, PermissionsBoundary=f"{_POLICIES}AmazonS3ReadOnlyAccess"
    )

    assert _STALE in boundary.error(choice=f"{_POLICIES}AmazonS3FullAccess")
    assert _STALE in tag.error(key="team", value="red")
