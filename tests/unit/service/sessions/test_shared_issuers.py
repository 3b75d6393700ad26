"""Trust policies for issuers from which anyone can get a token."""

import pytest

from rucket.observe.metrics.role_metrics import RoleMetrics
from rucket.policy import shared_issuers
from rucket.service.identity.open_roles import find_open_roles
from tests.unit.service.sessions.store import policy

GITHUB = "token.actions.githubusercontent.com"
REFUSED = "MalformedPolicyDocument"


def _trust(operator, claim, value, host=GITHUB):
    return {
        "Action": "sts:AssumeRoleWith*",
        "Principal": {"Federated": f"arn:aws:iam::123456789012:oidc-provider/{host}"},
        "Condition": {operator: {f"{host}:{claim}": value}},
    }


RESTRICTED, OPEN = _trust("StringLike", "sub", "repo:acme/*"), _trust("StringEquals", "aud", "ci")


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        (_trust("StringEquals", "sub", "repo:acme/site:ref:refs/heads/main"), "ok"),
        (_trust("ForAllValues:StringLike", "SUB", "repo:acme@65/*"), "ok"),
        (_trust("StringLike", "sub", "environment:prod:repository_owner:acme:*"), "ok"),
        (_trust("StringEquals", "repository_owner_id", "65"), "ok"),
        (_trust("StringLike", "repository", "acme/*"), "ok"),
        (_trust("StringLike", "sub", "project_path:acme/*", "gitlab.com"), "ok"),
        (_trust("StringEquals", "aud", "ci", f"{GITHUB}/enterprise"), "ok"),
        (OPEN | {"Effect": "Deny"}, "ok"),
        (OPEN | {"Action": "sts:TagSession"}, "ok"),
        (OPEN, REFUSED),
        ({"Action": "*", "Principal": {"Federated": GITHUB}}, REFUSED),
        (_trust("StringLike", "sub", "*", f"{GITHUB}/"), REFUSED),
        (_trust("StringLike", "sub", "repo:*/site:ref:refs/heads/main"), REFUSED),
        (_trust("StringLike", "sub", "repo:acme*"), REFUSED),
        (_trust("StringLike", "sub", "repo:????/*"), REFUSED),
        (_trust("StringLike", "sub", ["repo:acme/*", "repo:*"]), REFUSED),
        (_trust("StringEquals", "sub", f"${{{GITHUB}:sub}}"), REFUSED),
        (_trust("StringNotLike", "sub", "repo:acme/*"), REFUSED),
        (_trust("StringEqualsIfExists", "enterprise", "acme"), REFUSED),
        (_trust("ForAllValues:StringEquals", "enterprise", "acme"), REFUSED),
        (_trust("Null", "sub", "false"), REFUSED),
        (_trust("StringLike", "sub", "project_path:*", "gitlab.com"), REFUSED),
    ],
)
def test_every_allow_statement_must_name_the_owner(store, statement, expected):
    document = policy(RESTRICTED, statement)
    store.role("old")

    created = store.root.call("CreateRole", RoleName="new", AssumeRolePolicyDocument=document)
    updated = store.root.call("UpdateAssumeRolePolicy", RoleName="old", PolicyDocument=document)

    assert [created.code, updated.code] == [expected, expected]


def test_a_stored_role_is_reported_until_it_is_corrected(store, monkeypatch):
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(shared_issuers, "_ISSUERS", ())
        arn = store.role("open", **OPEN)
    store.role("restricted", **RESTRICTED)
    metrics = RoleMetrics(lambda: store.node.index.read(lambda rows: [*find_open_roles(rows)]))

    assert [each.labels for each in next(metrics.collect()).samples] == [{"arn": arn}]
    store.root.do("UpdateAssumeRolePolicy", RoleName="open", PolicyDocument=policy(RESTRICTED))
    assert not next(metrics.collect()).samples
