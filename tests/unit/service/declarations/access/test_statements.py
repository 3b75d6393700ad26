"""Policies are compared by their statements, and a doubt counts as wider access."""

import json

import pytest

from rucket.service.declarations.access.statements import is_narrower_policy


def _policy(resource, effect="Allow", **more):
    statement = {"Effect": effect, "Action": "s3:GetObject", "Resource": resource}
    return json.dumps({"Statement": [statement | more]}).encode()


@pytest.mark.parametrize(
    ("first", "second", "is_narrower"),
    [
        (_policy("a/b/*"), _policy("a/*"), True),
        (_policy("a/*"), _policy("a/b/*"), False),
        (_policy("a/*"), _policy("a/?"), False),
        (_policy("a/${aws:username}"), _policy("a/$*"), False),
        (_policy("a/b"), _policy("a/*", Action="s3:*"), True),
        (_policy("a/b"), _policy("a/*", Condition={"Bool": {"aws:SecureTransport": True}}), False),
        (_policy("a/b", "Deny"), _policy("a/*", "Deny"), False),
        (_policy("a", Principal="*"), _policy("a", Principal={"AWS": ["*"]}), True),
        (_policy("a", Principal="*"), _policy("a", Principal={"AWS": "123456789012"}), False),
    ],
)
def test_a_policy_is_narrower_only_if_the_other_certainly_covers_it(first, second, is_narrower):
    assert is_narrower_policy(first, second) == is_narrower
