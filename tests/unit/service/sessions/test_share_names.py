"""Which user's share of a limit derived credentials use, and who may use the reserve."""

import json

from rucket.service.overload.administrators import is_administrator
from tests.unit.service.sessions.store import Caller, policy, reading, requester_of


def test_sessions_and_service_keys_count_as_their_owner(store):
    everything = policy({"Action": "*", "Resource": "*"})
    ann, ben = store.user("ann", everything), store.user("ben", everything)
    role = store.role("shared", reading(""))
    key = json.loads(ann.request("POST", "/_admin/v1/service-keys", b"{}").answer.body)
    derived = [
        Caller(store, key["access_key_id"], key["secret_access_key"]),
        ann.session("GetSessionToken"),
        ann.session(RoleArn=role, RoleSessionName="one"),
        ann.session(RoleArn=role, RoleSessionName="two"),
    ]

    assert {requester_of(each).share_name for each in derived} == {requester_of(ann).share_name}
    others = [ann, ben.session(RoleArn=role), store.root, store.alice]
    assert len({requester_of(each).share_name for each in others}) == len(others)


def test_single_sign_on_sessions_count_by_their_subject(store):
    sessions = [store.sign_in(store.id_token(sub=name)) for name in ("ada", "ada", "eve")]
    first, second, third = (requester_of(each).share_name for each in sessions)

    assert first == second != third


def test_only_root_and_users_with_admin_actions_are_administrators(store):
    callers = [
        store.root,
        store.user("operator", policy({"Action": "admin:*", "Resource": "*"})),
        store.user("powerful", policy({"Action": "*", "Resource": "*"})),
        store.root.session(Policy=reading("")),
        store.alice,
    ]
    found = [is_administrator(store.gateway.settings, requester_of(each)) for each in callers]

    assert found == [True, True, False, False, False]
