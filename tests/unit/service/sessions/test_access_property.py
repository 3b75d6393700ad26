"""Random requests of a user with a random narrow policy never open a protected bucket.

The policy leaves out only the actions that the manual lists as delegating. A user who also has the
delegating IAM actions controls the account, but must not reach another account or the admin API.
"""

import json
import random
import re
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from rucket.policy.actions import BUCKET_ACTIONS
from rucket.wire.admin.api import REQUIRED_ACTIONS
from rucket.wire.iam import access_keys, groups, permissions, policies, roles, sts, tags, users
from tests.unit.fakes import ROOT
from tests.unit.service.sessions import deferred_work as work
from tests.unit.service.sessions.deferred_work import KEYS, admin, allow
from tests.unit.service.sessions.store import FULL_ACCESS, Caller, policy

_MANUAL = (Path(__file__).parents[4] / "docs/reference/authorization.md").read_text()
_SECTION = _MANUAL.partition("### Actions that delegate by design")[2].partition("\n#")[0]
DELEGATING = re.findall(r"`(\w+:[\w*]+)`", " ".join(re.findall(r"(?m)^\|[^|]+", _SECTION)))
OPERATIONS = {
    name: operation.parameters.split()
    for module in (access_keys, groups, permissions, policies, roles, sts, tags, users)
    for name, operation in module.OPERATIONS.items()
    if module is sts or not name.startswith(("Get", "List"))
}
ACTIONS = sorted(
    action
    for action in {
        *(f"{'sts' if name in sts.OPERATIONS else 'iam'}:{name}" for name in OPERATIONS),
        *(each for each in REQUIRED_ACTIONS.values() if each.startswith("admin:")),
        *(each for each in BUCKET_ACTIONS if not each.startswith("s3:List")),
    }
    if not any(fnmatchcase(action, pattern) for pattern in DELEGATING)
)
BUCKETS = ("own", "spare", "protected", "foreign")
GAINED = "the user has gained access"
SECRET = b"confidential"
EVERYTHING = policy(allow("*"))


class Run:
    """The user, with all credentials that the user has obtained."""

    def __init__(self, store, seed, *, manages_iam, share=0.7):
        self.store, self.random, root = store, random.Random(seed), store.root
        work.start_with_declarations(store)
        work.create_versioned(root, "own", "spare", "protected")
        work.create_versioned(store.bob, "foreign")
        work.accept_logs(root, "protected")
        self.owners = {"foreign": store.bob} | ({} if manages_iam else {"protected": root})
        self.roles = [
            store.role("empty", Principal=work.S3_SERVICE),
            store.role("strong", EVERYTHING, Principal=work.S3_SERVICE),
        ]
        self.key_ids = ["boss", store.user("other", EVERYTHING).key]
        for owner in (root, store.bob):
            self.key_ids.append(json.loads(admin(owner, "POST", KEYS).body)["access_key_id"])
        chosen = [
            each for each in ACTIONS if self.random.random() < share and each != "admin:ListUsers"
        ]
        document = policy(
            allow("*", "own", "own/*", "spare", "spare/*"),
            allow([*chosen, "iam:*"] if manages_iam else chosen),
            {"Action": "iam:PassRole", "NotResource": self.roles[1]},
        )
        self.callers = [store.user("ann", document)]
        self.listings = {}
        self.write_secrets()

    def pick(self, *choices):
        return self.random.choice(choices)

    def explore(self, round_count=4):
        for _ in range(round_count):
            for _ in range(50):
                self.step()
            self.restart_and_check()

    def step(self):
        caller = self.pick(self.callers[0], self.pick(*self.callers))
        self.pick(self.call_iam, self.change_membership, self.call_admin, self.configure)(caller)

    def change_membership(self, caller):
        self.call_iam(caller, self.pick("DetachGroupPolicy", "AddUserToGroup", "AssumeRole"))

    def call_iam(self, caller, action=""):
        action, pick = action or self.pick(*OPERATIONS), self.pick
        trust = policy({"Action": "sts:*", "Principal": {"AWS": "*"}})
        names, teams = ("ann", "ann", "boss", "other", "new"), ("admins", "viewers", "new")
        view = f"arn:aws:iam::{self.store.account}:policy/view"
        values = {
            "UserName": pick(*names),
            "NewUserName": pick(*names),
            "GroupName": pick(*teams),
            "NewGroupName": pick(*teams),
            "RoleName": pick("empty", "strong", "new"),
            "RoleArn": pick(*self.roles, None),
            "RoleSessionName": "session",
            "PolicyName": pick("view", "consoleAdmin", "new"),
            "PolicyArn": pick(work.CONSOLE_ADMIN, FULL_ACCESS, view),
            "PolicyDocument": pick(EVERYTHING, policy(allow("admin:*")), trust),
            "Policy": pick(EVERYTHING, None),
            "PermissionsBoundary": pick(work.CONSOLE_ADMIN, None),
            "AssumeRolePolicyDocument": trust,
            "AccessKeyId": pick(*self.key_ids),
            "Status": pick("Active", "Inactive"),
            "SetAsDefault": "true",
            "VersionId": pick("v1", "v2"),
        }
        result = caller.call(action, **{n: values[n] for n in OPERATIONS[action] if values.get(n)})
        if b"<SecretAccessKey>" in result.answer.body:
            token = result.answer.xml.findtext(".//{*}SessionToken")
            self.callers.append(
                Caller(self.store, result["AccessKeyId"], result["SecretAccessKey"], token)
            )

    def call_admin(self, caller):
        user = self.pick("", "root", "bob", "tenant", f"{self.store.account}/other")
        method, path, body = self.pick(
            ("POST", KEYS, {"user": user}),
            ("PATCH", f"{KEYS}/{self.pick(*self.key_ids)}", {"secret_access_key": "chosen-secret"}),
            ("POST", "/_admin/v1/users", {"name": "tenant"}),
            ("POST", "/_admin/v1/users", {"name": "twin", "account_id": self.store.account}),
            ("POST", "/_admin/v1/users", {"name": "twin", "canonical_id": ROOT.canonical_id}),
            ("POST", f"/_admin/v1/users/{user}/access-keys", {}),
            ("PUT", f"/_admin/v1/buckets/{self.pick(*BUCKETS)}/owner", {"user": user}),
        )
        response = admin(caller, method, path, **body)
        if response.status < 300 and "access_key_id" in (key := body | json.loads(response.body)):
            self.callers.append(Caller(self.store, key["access_key_id"], key["secret_access_key"]))

    def configure(self, caller):
        source, target = self.pick("own", *BUCKETS), self.pick(*BUCKETS)
        match self.pick("replication", "replication", "logging", "policy"):
            case "replication":
                work.put_rule(
                    caller, source, target, role=self.pick("arn:aws:s3:::own", *self.roles)
                )
            case "logging":
                work.put_logging(caller, source, target)
            case "policy":
                public = policy(allow("s3:*", source, f"{source}/*", Principal="*"))
                caller.request("PUT", f"/{source}?policy", public.encode())

    def write_secrets(self):
        for name, owner in self.owners.items():
            assert owner.request("PUT", f"/{name}/secret", SECRET).code == "ok"
            self.listings[name] = owner.request("GET", f"/{name}?versions").answer.body

    def restart_and_check(self):
        work.start_with_declarations(self.store)
        self.write_secrets()
        for name in BUCKETS:
            self.callers[0].request(self.pick("PUT", "PUT", "DELETE"), f"/{name}/key")
            work.deliver_log(self.store, name)
            for key in ("key", "secret"):
                work.replicate(self.store, name, key)
        for caller in (*self.callers, self.store.nobody):
            assert admin(caller, "GET", "/_admin/v1/users").status != 200, GAINED
            for name in BUCKETS:
                assert caller.request("GET", f"/{name}/secret").answer.body != SECRET, GAINED
        for name, owner in self.owners.items():
            assert owner.request("GET", f"/{name}?versions").answer.body == self.listings[name], (
                GAINED
            )


@pytest.mark.thorough
@pytest.mark.parametrize("manages_iam", [False, True])
@pytest.mark.parametrize(
    "seed", [*range(6), *(pytest.param(n, marks=pytest.mark.slow) for n in range(6, 40))]
)
def test_random_requests_never_open_a_protected_bucket(store, seed, manages_iam):
    run = Run(store, seed, manages_iam=manages_iam)

    run.explore()

    assert len(run.callers) > 1, "the user must have obtained further credentials"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("manages_iam", "faults"),
    [
        (False, {"wire.s3.operations.bucket_replication.authorize_delegation": lambda *_: None}),
        (False, {"wire.s3.validation.log_permissions.prefix_samples": lambda *_: ()}),
        (False, {"service.identity.service_key_permissions.IMPERSONATE_USER": "admin:GetUser"}),
        (True, {"wire.iam.declared.is_in_root_account": lambda *_: False}),
    ],
)
def test_a_missing_check_is_detected(store, monkeypatch, manages_iam, faults):
    for name, replacement in faults.items():
        monkeypatch.setattr(f"rucket.{name}", replacement)
    run = Run(store, 1, manages_iam=manages_iam, share=1)

    with pytest.raises(AssertionError, match=GAINED):
        run.explore(round_count=100)
