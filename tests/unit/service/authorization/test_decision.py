"""The evaluator beside a naive one, over thousands of policies, ACLs, settings and callers."""

from __future__ import annotations

import itertools
import json
import random
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any, override

import msgspec
import pytest

from rucket.model.buckets.configurations import (
    ACL,
    OWNERSHIP,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    OwnershipControls,
    PublicAccessBlock,
    encode_configuration,
)
from rucket.model.errors import AccessDenied
from rucket.model.records import BucketInfo, ObjectMetadata
from rucket.policy.access_control_list import AccessControlList, Grant
from rucket.policy.requester import (
    ANONYMOUS,
    Identity,
    NamedPolicy,
    Requester,
    Session,
    SessionKind,
)
from rucket.service.authorization.decision import Access, DecisionTrail, authorize, decide
from tests.unit.service.authorization import reference
from tests.unit.service.authorization.reference import ALL_USERS, AUTHENTICATED_USERS, Caller

if TYPE_CHECKING:
    from collections.abc import Sequence

SEEDS = 12
WORLDS_PER_SEED = 150
QUESTIONS_PER_WORLD = 6

USERS = [Caller(letter * 64, digit * 12, name) for letter, digit, name in ("a1a", "b2b", "c3*")]
OWNER = USERS[0].canonical_id
GRANTEES = [*(user.canonical_id for user in USERS), ALL_USERS, AUTHENTICATED_USERS]
PERMISSIONS = ["READ", "WRITE", "READ_ACP", "WRITE_ACP", "FULL_CONTROL"]
OBJECT_ACTIONS = """
    s3:GetObject s3:GetObjectVersion s3:GetObjectAcl s3:PutObjectAcl s3:GetObjectTagging
    s3:GetObjectAttributes s3:PutObjectRetention
""".split()
KEY_ACTIONS = "s3:PutObject s3:DeleteObject s3:DeleteObjectVersion".split()
BUCKET_ACTIONS = """
    s3:ListBucket s3:ListBucketVersions s3:GetBucketAcl s3:PutBucketAcl s3:PutBucketPolicy
    s3:DeleteBucket s3:GetBucketPolicy
""".split()
ACTION_PATTERNS = ["s3:*", "*", "s3:Get*", "s3:getobject", "s3:?etObject*", "s3:*Object", "s3:*Acl"]
RESOURCES = [
    *("bucket", "bucket/*", "*", "bucket/a*", "bucket/?/b", "bucket/${aws:username}/*"),
    *("bucket/${aws:username, 'a'}/b", "bucket/${s3:prefix}", "bucket/*a*b", "b*t/a/b"),
    *("bucket/${*}*", "bucket/a/b"),
]
KEYS = ["a", "a/b", "b/b", "*", "*/b", "aab"]
CONTEXT: dict[str, tuple[list[str], list[Any], list[str]]] = {
    # Values of requests, values of policies, operators.
    "s3:prefix": (
        *(
            ["a", "A", "a/b", "*", ""],
            ["a", "a*", "?/b", "*", "${aws:username}", "${s3:delimiter}"],
        ),
        "StringEquals StringNotEquals StringEqualsIgnoreCase StringNotEqualsIgnoreCase StringLike "
        "StringNotLike".split(),
    ),
    "s3:max-keys": (
        *(["5", "10", "10.0"], ["10", 5, 7.5]),
        "NumericEquals NumericNotEquals NumericLessThan NumericLessThanEquals NumericGreaterThan "
        "NumericGreaterThanEquals".split(),
    ),
    "aws:CurrentTime": (
        *(["2026-01-01T00:00:00Z", "2026-06-01T12:00:00Z"], ["2026-01-01T00:00:00Z", "1780000000"]),
        "DateEquals DateNotEquals DateLessThan DateLessThanEquals DateGreaterThan "
        "DateGreaterThanEquals".split(),
    ),
    "aws:SecureTransport": (["true", "false"], ["true", False], ["Bool"]),
    "aws:SourceIp": (
        *(["10.1.2.3", "192.0.2.7", "2001:db8::1"], ["10.0.0.0/8", "192.0.2.7", "0.0.0.0/0"]),
        ["IpAddress", "NotIpAddress"],
    ),
    "aws:PrincipalArn": (
        *(["arn:aws:iam::111111111111:user/a", "arn:aws:iam::222222222222:user/b"],),
        *(["arn:aws:iam::*:user/a", "arn:aws:iam::2*", "arn:aws:iam::${aws:userid}:user/a"],),
        ["ArnEquals", "ArnLike", "ArnNotEquals", "ArnNotLike"],
    ),
    "aws:userid": ([OWNER], [OWNER, "a*"], ["StringEquals", "StringLike"]),
    "s3:RequestObjectTagKeys": (
        *(["x", "y", "z"], ["x", "y", "z*"]),
        [
            f"{quantifier}:{operator}"
            for quantifier in ("ForAllValues", "ForAnyValue")
            for operator in ("StringEquals", "StringLike", "StringNotEquals", "StringNotLike")
        ],
    ),
    "s3:ExistingObjectTag/Team": (["red"], ["red", "blue"], ["StringEquals", "StringNotEquals"]),
}


class _Known:
    def __init__(self, values: dict[str, list[str]]) -> None:
        self._values = values

    def values(self, key: str) -> Sequence[str] | None:
        """See `ConditionContext`."""
        return self._values.get(key.lower())


class _Generator:
    """Makes what is compared; the same from one seed."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)

    def some(self, values: Sequence[Any], most: int = 2) -> list[Any]:
        """One or a few."""
        return self._random.sample(values, self._random.randint(1, min(most, len(values))))

    def maybe(self, probability: float = 0.5) -> bool:
        """Yes or no."""
        return self._random.random() < probability

    def bucket(self) -> reference.Bucket:
        """A bucket with all that decides."""
        statements = [self._statement() for _ in range(self._random.randint(0, 4))]
        return reference.Bucket(
            name="bucket",
            owner=OWNER,
            grants=self.grants(),
            policy={"Version": "2012-10-17", "Statement": statements} if statements else None,
            ownership=self._random.choice(
                ["ObjectWriter", "BucketOwnerPreferred", "BucketOwnerEnforced"]
            ),
            ignores_public_acls=self.maybe(0.3),
            restricts_public_policy=self.maybe(0.3),
        )

    def grants(self) -> list[tuple[str, str]]:
        """Of an ACL."""
        return [
            (self._random.choice(GRANTEES), self._random.choice(PERMISSIONS))
            for _ in range(self._random.randint(0, 3))
        ]

    def thing(self) -> reference.Thing:
        """An object, of anybody's."""
        tags = {"Team": self._random.choice(["red", "blue"])} if self.maybe() else {}
        return reference.Thing(self._random.choice(USERS).canonical_id, self.grants(), tags)

    def question(self) -> tuple[reference.Question, bool]:
        """What somebody wants, and whether it is about an object that is there."""
        kind = self._random.choice([OBJECT_ACTIONS, KEY_ACTIONS, BUCKET_ACTIONS])
        caller = self._random.choice([*USERS, Caller(), *map(self._below, USERS)])
        context = {
            name.lower(): self.some(values, 3 if "TagKeys" in name else 1)
            for name, (values, _, _) in CONTEXT.items()
            if self.maybe(0.7) and "ExistingObjectTag" not in name
        }
        if caller.name:
            context["aws:username"] = [caller.name]
        key = None if kind is BUCKET_ACTIONS else self._random.choice(KEYS)
        question = reference.Question(caller, self._random.choice(kind), key, context)
        return question, kind is OBJECT_ACTIONS

    def _below(self, root: Caller) -> Caller:
        """A user of an account, whom policies may name as they name its root."""
        statements = [self._statement() for _ in range(self._random.randint(0, 3))]
        for statement in statements:
            statement.pop("Principal", None)
            statement.pop("NotPrincipal", None)
        return Caller(root.canonical_id, root.account, root.name, statements)

    def _statement(self) -> dict[str, Any]:
        effect = "Allow" if self.maybe(0.6) else "Deny"
        actions = OBJECT_ACTIONS + KEY_ACTIONS + BUCKET_ACTIONS + 3 * ACTION_PATTERNS
        resources = ["*" if name == "*" else f"arn:aws:s3:::{name}" for name in RESOURCES]
        statement: dict[str, Any] = {"Effect": effect}
        principal = "Principal" if effect == "Allow" or self.maybe(0.7) else "NotPrincipal"
        statement[principal] = self._principal()
        statement["Action" if self.maybe(0.8) else "NotAction"] = self.some(actions, 3)
        statement["Resource" if self.maybe(0.8) else "NotResource"] = self.some(resources, 3)
        if self.maybe(0.6):
            statement["Condition"] = {}
            for name in self.some(list(CONTEXT)):
                _, wanted, operators = CONTEXT[name]
                operator = self._random.choice(operators) + ("IfExists" if self.maybe(0.2) else "")
                if self.maybe(0.1):
                    operator, wanted = "Null", ["true", False]
                statement["Condition"].setdefault(operator, {})[name] = self.some(wanted)
        return statement

    def _principal(self) -> Any:
        if self.maybe(0.4):
            return "*" if self.maybe() else {"AWS": "*"}
        user = self._random.choice(USERS)
        account = f"arn:aws:iam::{user.account}"
        names = [user.account, f"{account}:root", f"{account}:user/{user.name}"]
        if "*" in user.name:
            names.pop()  # no wildcards in there
        return self._random.choice(
            [{"AWS": self.some(names)}, {"CanonicalUser": user.canonical_id}]
        )


class _SessionGenerator(_Generator):
    """Also generates role sessions, boundaries and session policies, mostly in one account."""

    @override
    def _below(self, root: Caller) -> Caller:
        root = USERS[0] if self.maybe(0.6) else root
        caller = Caller(root.canonical_id, root.account, root.name)
        if self.maybe(0.85):
            caller.statements = self._own_statements()
            caller.session = self._random.choice(["", "one", "two"])
            caller.boundary = self._own_statements() if self.maybe() else None
        caller.layers = [self._own_statements() for _ in range(self._random.randint(0, 2))]
        caller.is_narrowed = bool(caller.layers) and (not caller.session or self.maybe(0.3))
        return caller

    def _own_statements(self) -> list[dict[str, Any]]:
        statements = [self._statement() for _ in range(self._random.randint(1, 2))]
        if self.maybe():
            statements.append({"Effect": "Allow", "Action": "s3:*", "Resource": "*"})
        return [
            {name: value for name, value in statement.items() if "Principal" not in name}
            for statement in statements
        ]

    @override
    def _principal(self) -> Any:
        if self.maybe():
            return super()._principal()
        user = self._random.choice([USERS[0], USERS[0], USERS[1]])
        role = Caller(user.canonical_id, user.account, user.name, session="one")
        return {"AWS": self.some([*role.arns(), *user.arns(), user.account], 3)}


def _stored(bucket: reference.Bucket) -> BucketInfo:
    """The bucket as the server keeps it."""
    controls = {"Rule": [{"ObjectOwnership": bucket.ownership}]}
    block = PublicAccessBlock(
        ignore_public_acls=bucket.ignores_public_acls,
        restrict_public_buckets=bucket.restricts_public_policy,
    )
    configurations = {
        ACL: _acl(bucket.grants),
        OWNERSHIP: encode_configuration(msgspec.convert(controls, OwnershipControls)),
        PUBLIC_ACCESS_BLOCK: encode_configuration(block),
    }
    if bucket.policy is not None:
        configurations[POLICY] = json.dumps(bucket.policy).encode()
    return BucketInfo(7, bucket.name, bucket.owner, 1, "", configurations=configurations)


def _acl(grants: Sequence[tuple[str, str]]) -> bytes:
    return encode_configuration(
        AccessControlList(
            grants=tuple(
                Grant(permission=permission, group=grantee)
                if grantee.startswith("http")
                else Grant(permission=permission, grantee_id=grantee)
                for grantee, permission in grants
            )
        )
    )


def _policies(source: str, statements: list[dict[str, Any]]) -> tuple[NamedPolicy, ...]:
    """Returns one policy for each statement."""
    documents = [{"Version": "2012-10-17", "Statement": each} for each in statements]
    return tuple(NamedPolicy(source, json.dumps(each).encode()) for each in documents)


def _requester(caller: Caller) -> Requester:
    if not caller.canonical_id:
        return ANONYMOUS
    identity = session = boundary = None
    if caller.boundary is not None:
        document = {"Version": "2012-10-17", "Statement": caller.boundary}
        boundary = NamedPolicy("boundary", json.dumps(document).encode())
    if caller.statements is not None:
        own = _policies("own", caller.statements)
        identity = Identity("AIDA", "/", own, boundary, is_role=bool(caller.session))
    if caller.session or caller.is_narrowed:
        kind = SessionKind.NARROWED if caller.is_narrowed else SessionKind.ASSUMED_ROLE
        session = Session(kind, caller.session)
    return Requester(
        caller.canonical_id,
        caller.name,
        caller.name,
        account_id=caller.account,
        identity=identity,
        limits=tuple(_policies("session", layer) for layer in caller.layers),
        session=session,
    )


def _passes(access: Access, bucket: BucketInfo, metadata: ObjectMetadata | None) -> bool:
    """Enforces the decision, which takes the fast paths after `decide` has filled the caches."""
    try:
        authorize(access, bucket, metadata)
    except AccessDenied:
        return False
    return True


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(SEEDS))
@pytest.mark.parametrize("kind", [_Generator, _SessionGenerator], ids=["users", "sessions"])
def test_the_evaluator_says_what_the_documentation_does(seed: int, kind: type[_Generator]) -> None:
    """Whoever asks, whatever stands in a bucket's way."""
    generator = kind(seed)
    answers = set()
    for _ in range(WORLDS_PER_SEED):
        bucket = generator.bucket()
        stored = _stored(bucket)
        for _ in range(QUESTIONS_PER_WORLD):
            question, is_about_thing = generator.question()
            thing = generator.thing() if is_about_thing else None
            metadata = None
            if thing is not None:
                metadata = ObjectMetadata(
                    b"v", 1, 0, "e", thing.owner, tags=thing.tags, acl=_acl(thing.grants)
                )
            known = _Known(question.context)
            access = Access(_requester(question.caller), question.action, question.key, known)

            decision = decide(access, stored, metadata)

            expected = reference.is_allowed(question, bucket, thing)
            assert decision.is_allowed == expected, (decision, question, bucket, thing)
            assert _passes(access, stored, metadata) == expected, (question, bucket, thing)
            answers.add((expected, decision.reason))
    assert len(answers) > 5, "they differ"


def test_users_cant_mend_a_policy_that_is_denied_to_their_account() -> None:
    """Only its root can."""
    root = USERS[0]
    denial = {
        "Effect": "Deny",
        "Principal": {"AWS": root.account},
        "Action": "s3:PutBucketPolicy",
        "Resource": "arn:aws:s3:::bucket",
    }
    policy = {"Version": "2012-10-17", "Statement": [denial]}
    bucket = _stored(reference.Bucket("bucket", OWNER, [], policy))
    everything = {"Effect": "Allow", "Action": "*", "Resource": "*"}
    user = Caller(root.canonical_id, root.account, "below", [everything])

    may = [
        decide(Access(_requester(who), "s3:PutBucketPolicy", None, _Known({})), bucket).is_allowed
        for who in (root, user)
    ]

    assert may == [True, False]


_CALLERS = {
    "root": Caller(),
    "user": Caller(statements=[]),
    "role session": Caller(statements=[], session="one"),
    "narrowed role session": Caller(statements=[], session="one", is_narrowed=True),
}
_OWN = "identity boundary session"
_NEEDED = {
    # The principal of the bucket's Allow, and the policies that must then also allow the request
    # in the bucket's own account. Source: IAM User Guide, "Policy evaluation for requests within
    # a single account".
    "root": dict.fromkeys(("nobody", "account", "identity", "caller", "*"), "session"),
    "user": {
        "nobody": _OWN,
        "account": _OWN,
        "identity": "session",
        "caller": "session",
        "*": "session",
    },
    "role session": {
        "nobody": _OWN,
        "account": _OWN,
        "identity": "boundary session",
        "caller": "",
        "*": "",
    },
    "narrowed role session": {
        "nobody": _OWN,
        "account": _OWN,
        "identity": "boundary session",
        "caller": "session",
        "*": "session",
    },
}
_STATES = ("absent", "silent", "Allow", "Deny")


def _in_state(state: str) -> list[dict[str, Any]]:
    if state in ("absent", "silent"):
        return [{"Effect": "Allow", "Action": "s3:PutObject", "Resource": "*"}]
    return [{"Effect": state, "Action": "s3:ListBucket", "Resource": "*"}]


def _bucket_naming(caller: Caller, named: str, effect: str) -> reference.Bucket:
    principal = {
        "nobody": "9" * 12,
        "account": caller.account,
        "identity": caller.arns()[0],
        "caller": caller.arns()[-1],
    }.get(named, "*")
    statement = {
        "Effect": effect,
        "Principal": {"AWS": principal},
        "Action": "s3:ListBucket",
        "Resource": "arn:aws:s3:::bucket",
    }
    return reference.Bucket("bucket", OWNER, [], {"Statement": [statement]})


@pytest.mark.thorough
@pytest.mark.parametrize("kind", _CALLERS)
@pytest.mark.parametrize("root", USERS[:2], ids=["same account", "cross account"])
def test_every_combination_of_policies_decides_as_documented(kind: str, root: Caller) -> None:
    own_states = ["absent"] if kind == "root" else _STATES
    for identity, boundary, session, named, effect in itertools.product(
        own_states, own_states, _STATES, _NEEDED[kind], ("Allow", "Deny")
    ):
        caller = replace(
            _CALLERS[kind], canonical_id=root.canonical_id, account=root.account, name=root.name
        )
        if kind != "root":
            caller.statements = [] if identity == "absent" else _in_state(identity)
        caller.boundary = None if boundary == "absent" else _in_state(boundary)
        caller.layers = [] if session == "absent" else [_in_state(session)]
        bucket = _bucket_naming(caller, named, effect)
        passes = {
            "identity": identity == "Allow" or kind == "root",
            "boundary": boundary in ("absent", "Allow"),
            "session": session in ("absent", "Allow"),
        }
        if "Deny" in (identity, boundary, session) or (effect == "Deny" and named != "nobody"):
            expected = False
        elif root is USERS[0]:
            expected = all(passes[name] for name in _NEEDED[kind][named].split())
        else:
            expected = named != "nobody" and all(passes.values())

        access = Access(_requester(caller), "s3:ListBucket", None, _Known({}))
        question = reference.Question(caller, "s3:ListBucket", None, {})

        case = (identity, boundary, session, named, effect)
        assert decide(access, _stored(bucket)).is_allowed == expected, case
        assert reference.is_allowed(question, bucket, None) == expected, case


@pytest.mark.parametrize(
    ("states", "effect", "policy"),
    [
        (("Allow", "Allow", "Allow"), "Allow", "own"),
        (("Deny", "Allow", "Allow"), "Allow", "own"),
        (("Allow", "Deny", "Allow"), "Allow", "boundary"),
        (("Allow", "silent", "Allow"), "Allow", "boundary"),
        (("Allow", "silent", "Deny"), "Allow", "session"),
        (("Allow", "Allow", "silent"), "Allow", "session"),
        (("Allow", "Allow", "Allow"), "Deny", "bucket-policy"),
        (("silent", "Allow", "Allow"), "Allow", ""),
    ],
)
def test_the_trail_names_the_deciding_policy(
    states: tuple[str, str, str], effect: str, policy: str
) -> None:
    own, boundary, session = map(_in_state, states)
    caller = replace(USERS[0], statements=own, boundary=boundary, layers=[session])
    trail = DecisionTrail()
    access = Access(_requester(caller), "s3:ListBucket", None, _Known({}), trail)

    with suppress(AccessDenied):
        authorize(access, _stored(_bucket_naming(caller, "account", effect)))

    summary = trail.summary()
    assert summary is not None
    assert (summary.policy, summary.resource) == (policy, "arn:aws:s3:::bucket")
    assert summary.is_allowed == ({*states, effect} == {"Allow"})
