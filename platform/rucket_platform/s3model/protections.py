"""The fixed programs that check protections. Each sets a protection, and tries every way past it.

Every program has buckets of its own, and ends with an audit, which shows whether a refused request
had an effect. A program starts with probes, and ends early if the store lacks its feature.
"""

from __future__ import annotations

from itertools import count
from typing import TYPE_CHECKING, Any

from rucket_platform.s3model import guards, policy_elements, unauthorized
from rucket_platform.s3model.guards import (
    ANONYMOUS,
    BYPASS,
    HOLD,
    HOSTED,
    REMOVERS,
    SECOND,
    SECOND_ID,
    SSE_S3,
    changes,
    copies_of,
    creations,
    customer_key,
    data_reads,
    grant,
    listings,
    preflight,
    reads,
    removals,
    retain,
    retention,
    sent,
    set_blocks,
    set_hold,
    set_lock,
    set_ownership,
    set_policy,
    set_versioning,
    shift,
    statement,
    upload_changes,
    version,
)
from rucket_platform.s3model.model.permissions import TAG
from rucket_platform.s3model.model.policies import EVERYWHERE, NOWHERE
from rucket_platform.s3model.model.settings import BLOCKS
from rucket_platform.s3model.selection import Feature
from rucket_platform.s3model.steps import (
    Action,
    Audit,
    Needs,
    Pause,
    Program,
    Step,
    Symbol,
    Unresolved,
    elsewhere,
    from_elsewhere,
    incidental,
    optional,
    probe,
    step,
)
from rucket_platform.s3model.ways import (
    KIB,
    MIB,
    PROPERTIES,
    TAGS,
    WRITERS,
    complete,
    copy,
    copy_part,
    delete,
    delete_many,
    get,
    head,
    on_upload,
    part,
    put,
    ranges,
    readers,
    set_tags,
    start,
)

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket_platform.s3model.steps import Scope

_GOVERNANCE, _COMPLIANCE = "GOVERNANCE", "COMPLIANCE"
_READ = "GetObject GetObjectVersion"
_BRIEF_S = 5
_SITE, _OTHER_SITE = "https://app.example.com", "https://other.example.net"


def protected(
    *actions: Action, needs: Needs = Needs.PROTECTED, later: Sequence[Step] = ()
) -> Program:
    """Return a program. A store may lack any of its requests, except for the probes."""

    def prepared(steps: Sequence[Step]) -> list[Step]:
        marked = [one if one.tolerance else incidental([one])[0] for one in steps]
        return guards.with_digests(marked) if needs is Needs.LOCKED else marked

    steps = [prepared([one])[0] if isinstance(one, Step) else one for one in actions]
    return Program((*steps, Audit()), needs, prepared(later))


def _objects(*keys: str) -> list[Step]:
    """Write two versions of each key, a source for copies, and an upload for part copies."""
    versions = [put(key, Tagging="a=b") for key in keys for _ in range(2)]
    return [*versions, put("source"), start("drop/sink")]


def _open_upload(key: str) -> list[Step]:
    return [start(key), part(key, 1)]


def _everything(key: str, **how: Any) -> list[Step]:
    """Try every request on a key, for which `_open_upload` has prepared `KEY-upload`."""
    return [
        *(*reads(key, **how), *changes(key, **how), *creations(key, **how)),
        *(*upload_changes(f"{key}-upload", **how), *removals(key, **how)),
    ]


def _writes(name: str, **properties: Any) -> Iterator[tuple[str, list[Step]]]:
    """Yield a new key for each way of writing, and the steps that write it with properties."""
    on_parts = {one: value for one, value in properties.items() if one.startswith("SSECustomer")}
    for number, one in enumerate(creations("k")[:-1]):
        key = f"{name}-{number}"
        if one.via != "form" or not any(one.startswith("ObjectLock") for one in properties):
            yield key, [creations(key, **properties)[number]]
    key = f"{name}-parts"
    yield key, [start(key, **properties), part(key, 1, **on_parts), complete(key)]
    key = f"{name}-copied-parts"
    yield key, [start(key, **properties), copy_part(key, 1, "source", **on_parts), complete(key)]


def _locked_versions(lock: dict[str, Any], *, setter: Any) -> Iterator[Step]:
    """Try to remove locked versions. Each has a fresh key, because a lock may be brief."""
    keys = (f"k{number}" for number in count())
    yield put("source")
    for key, steps in _writes("written", **lock):
        yield from (*steps, delete(key, **version(key)))
    for remove in REMOVERS:
        key = next(keys)
        yield from (
            put(key, **lock),
            remove(key, 0),
            remove(key, 0, BypassGovernanceRetention=False),
        )
        yield from (put(key), remove(key, 0), remove(key, 0, **BYPASS))
    for number in range(10):
        key = next(keys)
        disturbances = (
            *([delete(key)], [delete(key), delete(key, **version(key))], [delete_many([key])]),
            *([copy(key, key, MetadataDirective="REPLACE")], [copy(key, "source")]),
            *([*_open_upload(key), complete(key)], [put(key, via="form")], changes(key)[:3]),
            [set_hold(key, "ON"), set_hold(key, "OFF")] if lock != HOLD else [set_lock()],
            [put(key), set_hold(key, "OFF"), delete(key, **version(key))],
        )
        yield from (put(key, **lock), *disturbances[number], delete(key, **version(key, 0)))
    # A lock that is set later applies to exactly the version that the request names.
    yield from (put("later"), put("later"), put("later"), setter("later", **version("later", 0)))
    yield setter("later")
    for name in ("GetObjectRetention", "GetObjectLegalHold"):
        yield from (step(name, "later"), step(name, "later", **version("later", 1)))
    yield from (delete("later", **version("later", index)) for index in (2, 1, 0))
    yield from (put("original", **lock), copy("copy", "original"), head("copy"))
    yield from (delete("copy", **version("copy")), delete("original", **version("original")))


def _weakenings(mode: str) -> Iterator[Step]:
    other = _GOVERNANCE if mode == _COMPLIANCE else _COMPLIANCE
    for number, how in enumerate(({}, BYPASS, {"via": "presigned"}, HOSTED)):
        keys = [f"weak-{number}-{kind}" for kind in range(5)]
        attempts = (
            [shift(keys[0], mode, -1, **how)],
            [step("PutObjectRetention", keys[1], Retention={}, **how)],
            [shift(keys[2], other, 0, **how)],
            [shift(keys[3], other, 2 if mode == _COMPLIANCE else -3, **how)],
            [put(keys[4]), shift(keys[4], mode, -2, 0, **version(keys[4], 0), **how)],
        )
        for key, steps in list(zip(keys, attempts, strict=True))[: 5 if number < 2 else 1]:
            yield from (put(key, **retention(mode, guards.COMPLIANCE_S)), *steps)
            yield step("GetObjectRetention", key, **version(key, 0))
    yield from (put("longer", **retention(mode)), shift("longer", mode, 2), head("longer"))
    yield from (shift("longer", mode, 0), shift("longer", mode, -1), retain("longer", mode, -60))
    yield delete("longer", **version("longer"))


def _brief_locks() -> tuple[list[Step], list[Step]]:
    """Return steps that set brief retentions, and the steps for after their end."""
    keys = ("ended", "ended-governance", "held", "extended")
    before = [
        put("ended", **retention(_COMPLIANCE, _BRIEF_S)),
        put("ended-governance", **retention(_GOVERNANCE, _BRIEF_S)),
        put("held", **retention(_COMPLIANCE, _BRIEF_S), **HOLD),
        put("extended", **retention(_GOVERNANCE, _BRIEF_S)),
        retain("extended", _GOVERNANCE),
    ]
    after = [delete(key, **version(key)) for key in keys]
    return before, [*after, *(REMOVERS[3](key, 0) for key in keys)]


def _object_lock() -> Iterator[Program]:
    def locked(*actions: Action, needs_bypass: bool = True, **options: Any) -> Program:
        probes = guards.lock_probes(needs_bypass=needs_bypass)
        return protected(*probes, *actions, needs=Needs.LOCKED, **options)

    for mode in (_GOVERNANCE, _COMPLIANCE):

        def setter(key: str, mode: str = mode, **options: Any) -> Step:
            return retain(key, mode, **options)

        needs_bypass = mode == _GOVERNANCE
        yield locked(*_locked_versions(retention(mode), setter=setter), needs_bypass=needs_bypass)
        yield locked(*_weakenings(mode), needs_bypass=needs_bypass)
    yield locked(
        *_locked_versions(HOLD, setter=lambda key, **options: set_hold(key, "ON", **options)),
        *(
            put("both", **HOLD),
            retain("both", _GOVERNANCE),
            delete("both", **version("both"), **BYPASS),
        ),
        step("PutObjectRetention", "both", Retention={}, **BYPASS),
        *(delete("both", **version("both")), set_hold("both", "OFF", **ANONYMOUS)),
        *(set_hold("both", "OFF"), delete("both", **version("both"), **BYPASS)),
    )
    defaults = [one for key, steps in _writes("default") for one in (*steps, REMOVERS[0](key, 0))]
    yield locked(
        *(put("source"), set_lock(1), step("GetObjectLockConfiguration"), *defaults),
        *(put("held", **HOLD), set_hold("held", "OFF"), put("own", **retention(_COMPLIANCE))),
        *(put("empty", 0), put("k"), retain("k", _GOVERNANCE), step("GetObjectRetention", "k")),
        *(set_lock(2), put("two"), set_lock(), step("GetObjectLockConfiguration"), put("free")),
        *(REMOVERS[3](key, 0) for key in ("source", "held", "own", "empty", "k", "two", "free")),
    )
    before, after = _brief_locks()
    denied = statement("Deny", "BypassGovernanceRetention PutObjectLegalHold", "*")
    yield locked(
        *(put("k", **retention(_GOVERNANCE)), set_versioning("Suspended")),
        step("PutObjectLockConfiguration", ObjectLockConfiguration={}),
        *(step("GetBucketVersioning"), step("GetObjectLockConfiguration"), step("DeleteBucket")),
        *(put("k"), put("half", ObjectLockMode=_GOVERNANCE), REMOVERS[0]("k", 0)),
        *sent([retain("k", _GOVERNANCE, **BYPASS), step("GetObjectRetention", "k")], **ANONYMOUS),
        *sent([step("GetObjectLegalHold", "k"), REMOVERS[0]("k", 0, **BYPASS)], **ANONYMOUS),
        *(put("hold", **HOLD), *optional([set_policy(denied)]), set_hold("hold", "OFF")),
        *(remove("k", 0, **BYPASS) for remove in REMOVERS),
        shift("k", _GOVERNANCE, -5, 0, **version("k", 0), **BYPASS),
        *optional([set_policy(statement("Deny", "PutObjectRetention", "*"))]),
        *(retain("hold", _GOVERNANCE), put("hold", **retention(_GOVERNANCE))),
        *(*optional([step("DeleteBucketPolicy")]), *before),
        later=after,
    )
    # A bucket without Object Lock must not pretend to lock, but it can get Object Lock later.
    plain = [
        *(put("source"), *(steps[0] for _, steps in _writes("k", **retention(_GOVERNANCE, 9)))),
        *(put("k", **HOLD), put("null"), retain("null", _GOVERNANCE, 9), set_hold("null", "ON")),
        *(set_lock(), set_versioning("Enabled")),
    ]
    enabled = [retain("null", _GOVERNANCE), *(remove("null", 0) for remove in REMOVERS)]
    yield locked(
        *(*elsewhere(plain), put("locked", **retention(_GOVERNANCE), **HOLD)),
        *elsewhere([from_elsewhere(copy("copy", "locked")), head("copy")]),
        *elsewhere([*optional([set_lock()]), *enabled, set_versioning("Suspended")]),
        *elsewhere([put("null"), delete("null")]),
        *(set_lock(1), from_elsewhere(copy("default", "source")), REMOVERS[0]("default", 0)),
    )


def _retention_expiry() -> Iterator[Program]:
    before, after = _brief_locks()
    yield protected(*guards.lock_probes(), *before, Pause(_BRIEF_S + 5), *after, needs=Needs.LOCKED)


def _with_policies(*actions: Action, is_public: bool = True) -> Program:
    probes = probe([set_policy(statement("Deny", "GetObject", "probe"))])
    probes = guards.policy_probes() if is_public else probes
    return protected(*guards.opening(), *probes, *actions, step("DeleteBucketPolicy"))


def _denying_policies() -> Iterator[Program]:
    def deny(actions: str, resources: str = "secret/*") -> Step:
        return set_policy(statement("Deny", actions, resources))

    key = "secret/a b+ü"
    setup = [*_objects(key, "open/k"), *_open_upload(f"{key}-upload")]
    yield _with_policies(
        *(*setup, deny("*"), step("GetBucketPolicy"), *_everything(key), *data_reads("open/k")[:3]),
        *(deny("List*", "."), *listings(), deny("ListBucketVersions", "."), *listings()[:4]),
        *(deny("PutBucketVersioning PutBucketAcl", "."), set_versioning("Suspended")),
        *optional([step("PutBucketAcl", ACL="private")]),
        *(deny("putobject getobject", "nothing secret/* more"), get(key), put(key)),
        *elsewhere([deny("DeleteBucket", "."), step("DeleteBucket"), step("HeadBucket")]),
        is_public=False,
    )
    yield _with_policies(
        *(*setup, deny(_READ), *reads(key), deny("GetObjectVersion"), *reads(key)[9:]),
        *(deny("*Tagging *Acl"), *reads(key)[-4:], *changes(key)[:6], put(key, Tagging="a=c")),
        *(deny("!Put* Delete*"), get(key)),
        is_public=False,
    )
    yield _with_policies(
        *(*setup, deny("PutObject"), *creations(key), *upload_changes(f"{key}-upload"), get(key)),
        *(deny("DeleteObject DeleteObjectVersion"), *removals(key)),
        *(deny("DeleteObjectVersion"), *removals(key)),
        is_public=False,
    )
    scopes = policy_elements.trials("Deny", policy_elements.SCOPES, is_anonymous=False)
    yield _with_policies(*scopes, is_public=False)


def _policy_elements() -> Iterator[Program]:
    for effect in ("Allow", "Deny"):
        for names in policy_elements.groups():
            yield _with_policies(*policy_elements.trials(effect, names))


def _unauthorized_requests() -> Iterator[Program]:
    for flaw in ("anonymous", "wrong-secret"):
        yield protected(*guards.opening(), *unauthorized.every_operation(flaw))


def _allowing_policies() -> Iterator[Program]:
    def allow(actions: str, resources: str, **elements: Any) -> dict[str, Any]:
        return statement("Allow", actions, resources, **elements)

    def gets(*keys: str) -> list[Step]:
        return [get(key, **ANONYMOUS) for key in keys]

    public, drop = allow("GetObject", "public/*"), allow("PutObject DeleteObject", "drop/*")
    near = ("public", "public-k", "Public/k", "x/public/k", "public/secret", "a.c", "abc", "a.cd")
    hidden = statement("Deny", "GetObject", "public/secret")
    yield _with_policies(
        *(*_objects("public/k", "private/k"), *_open_upload("public/k-upload")),
        *(set_policy(public), step("GetBucketPolicyStatus"), *_everything("public/k", **ANONYMOUS)),
        *(*reads("private/k", **ANONYMOUS), *listings(**ANONYMOUS)),
        *unauthorized.administration(**ANONYMOUS),
        *(get("public/k", flaw=flaw) for flaw in ("wrong-secret", "unknown-key")),
        get("public/k", via="presigned", flaw="expired"),
        *elsewhere([put("public/k"), *gets("public/k")]),
        *(
            step("DeleteBucketPolicy"),
            step("GetBucketPolicy"),
            *data_reads("public/k", **ANONYMOUS),
        ),
    )
    yield _with_policies(
        *(*_objects("public/k", "private/k"), *map(put, near[1:])),
        *(set_policy(public, hidden, allow("GetObject", "a.c")), *gets(*near)),
        *optional(gets("public/../private/k")),
        *(set_policy(hidden, public), *data_reads("public/secret", **ANONYMOUS)),
        *(set_policy(allow("Get*", "a?c", Principal={"AWS": "*"})), *gets(*near[-3:], "public/k")),
        *sent([put("abc"), delete("abc"), step("GetObjectTagging", "abc")], **ANONYMOUS),
        *(set_policy(allow("GetObjectVersion", "public/*")), *data_reads("public/k", **ANONYMOUS)),
        *(set_policy(allow("ListBucket", ".")), *listings(**ANONYMOUS), *gets("public/k")),
        *sent([step("GetBucketAcl"), step("GetBucketPolicy"), delete_many(["abc"])], **ANONYMOUS),
        *(set_policy(allow("GetObject", "!private/*")), *gets("public/k", "private/k")),
        *(set_policy(allow("!Get* Delete*", "abc")), *gets("abc"), delete("abc", **ANONYMOUS)),
    )
    yield _with_policies(
        *(*_objects("drop/k", "private/k"), *_open_upload("private/k-upload"), set_policy(drop)),
        *(*_everything("private/k", **ANONYMOUS), *reads("drop/k", **ANONYMOUS)),
        *(*changes("drop/k", **ANONYMOUS), *creations("drop/new", **ANONYMOUS)),
        *sent([put("drop/acl", ACL="public-read"), put("drop/tags", Tagging="a=b")], **ANONYMOUS),
        *removals("drop/k", **ANONYMOUS),
    )


def _forwarded(scope: Scope) -> str:
    if scope.bucket.site.may_trust_client:
        raise Unresolved
    return "192.0.2.7"


def _policy_conditions() -> Iterator[Program]:
    def when(effect: str, actions: str, resources: str, condition: dict[str, Any]) -> Step:
        return set_policy(statement(effect, actions, resources, Condition=condition))

    def tries(key: str = "k", **how: Any) -> list[Step]:
        return sent([get(key), head(key), get(key, **version(key, 0)), get(key, **HOSTED)], **how)

    referer, tag = {"aws:Referer": f"{_SITE}/*"}, {f"s3:ExistingObjectTag/{TAG}": "public"}
    past, future = ({"aws:CurrentTime": f"{year}-01-01T00:00:00Z"} for year in (2001, 2201))
    fixed: list[dict[str, Any]] = [
        *({"Bool": {"aws:SecureTransport": value}} for value in ("true", "false")),
        *({name: {"aws:SourceIp": NOWHERE}} for name in ("IpAddress", "NotIpAddress")),
        {"IpAddress": {"aws:SourceIp": [NOWHERE, *EVERYWHERE]}},
        *({name: date} for name in ("DateLessThan", "DateGreaterThan") for date in (past, future)),
        {"DateGreaterThan": past, "DateLessThan": past},
    ]
    on_headers: list[dict[str, Any]] = [
        *({name: referer} for name in ("StringLike", "StringNotLike", "StringLikeIfExists")),
        {"StringEquals": {"aws:Referer": [_OTHER_SITE, f"{_SITE}/a"], "aws:UserAgent": "app"}},
        {"StringNotEquals": {"aws:Referer": [_OTHER_SITE, f"{_SITE}/a"]}},
        {"Null": {"aws:Referer": "true"}},
    ]
    headers: list[dict[str, Any]] = [
        *({}, {"Referer": f"{_SITE}/a"}, {"Referer": f"{_SITE}/a", "UserAgent": "app"}),
        *({"Referer": f"{_SITE.upper()}/a"}, {"Referer": f"{_OTHER_SITE}/{_SITE}/a"}),
    ]
    tagged = [put("k", Tagging=f"{TAG}={value}") for value in ("private", "public")]
    tagged += [put("private", Tagging=f"{TAG}={value}") for value in ("public", "private")]
    for effect, how in (("Allow", ANONYMOUS), ("Deny", {})):
        steps = [*_objects("k"), *_open_upload("k-upload")]
        for condition in fixed:
            steps += [when(effect, f"{_READ} PutObject", "k*", condition), *tries(**how)[:2]]
            steps += sent([put("k2"), put("k2", via="form")], **how)
            steps += [] if how else [get("k", via="presigned"), copy("drop/copy", "k")]
            if NOWHERE in str(condition):
                steps.append(get("k", ForwardedFor=Symbol(_forwarded), **how))
        for condition in on_headers:
            steps.append(when(effect, _READ, "k", condition))
            steps += [get("k", **one, **how) for one in headers] + tries(**how)[1:]
        yield _with_policies(*steps, is_public=effect == "Allow")
        yield _with_policies(
            *(
                *_objects(),
                *tagged,
                put("untagged"),
                when(effect, _READ, "*", {"StringEquals": tag}),
            ),
            *(one for key in ("k", "private", "untagged") for one in tries(key, **how)),
            *(*copies_of("k", **how), set_tags("k", [(TAG, "private")]), get("k", **how)),
            when(
                effect, "ListBucket ListBucketVersions", ".", {"StringLike": {"s3:prefix": "a/*"}}
            ),
            *(
                step(operation, Prefix=prefix, **how)
                for operation in ("ListObjects", "ListObjectsV2", "ListObjectVersions")
                for prefix in ("a/", "", "a", "k")
            ),
            when(effect, "ListBucket", ".", {"NumericLessThanEquals": {"s3:max-keys": "10"}}),
            *(step("ListObjectsV2", MaxKeys=limit, **how) for limit in (9, 10, 11, 100)),
            is_public=effect == "Allow",
        )
    encrypted, acl = "s3:x-amz-server-side-encryption", "bucket-owner-full-control"
    yield _with_policies(
        *(*_objects("k"), *_open_upload("k-upload")),
        *(when("Deny", "*", "k*", {"NotIpAddress": {"aws:SourceIp": NOWHERE}}), *_everything("k")),
        *(when("Deny", "PutObject", "k*", {"Null": {encrypted: "true"}}), *creations("k")),
        *optional(creations("k", **SSE_S3)),
        when("Deny", "PutObject", "k*", {"StringNotEquals": {"s3:x-amz-acl": acl}}),
        *(*creations("k"), *optional([put("k", ACL="private"), put("k", ACL=acl)])),
        when("Deny", "PutObject", "k*", {"StringEquals": {f"s3:RequestObjectTag/{TAG}": "public"}}),
        *(*tagged[:2], put("k")),
        when("Deny", "GetObject", "k", {"StringNotEquals": {"s3:authType": "REST-HEADER"}}),
        *(get("k"), get("k", via="presigned")),
        when("Deny", "GetObject", "k", {"NumericGreaterThan": {"s3:signatureAge": "600000"}}),
        *(get("k", via="presigned"), get("k", via="presigned", flaw="aged")),
        is_public=False,
    )


def _with_acls(*actions: Action) -> Program:
    return protected(*guards.opening(), *guards.acl_probes(), *actions)


def _object_acl(key: str, **options: Any) -> Step:
    return step("PutObjectAcl", key, **options)


def _acls() -> Iterator[Program]:
    written = [
        one
        for (key, public), (_, private) in zip(
            _writes("k", ACL="public-read"), _writes("k"), strict=True
        )
        for one in (*public, get(key, **ANONYMOUS), *private, get(key, **ANONYMOUS))
    ]
    yield _with_acls(
        *(*_objects("k"), *written, *_open_upload("k-upload"), _object_acl("k", ACL="public-read")),
        *(step("GetObjectAcl", "k"), *_everything("k", **ANONYMOUS), *listings(**ANONYMOUS)),
        *(copy("copy", "k"), copy("k", "k", MetadataDirective="REPLACE"), delete("acl-probe")),
        *(put("acl-probe"), _object_acl("k", ACL="public-read", **version("k", 0))),
        *(*data_reads("k", **ANONYMOUS), _object_acl("k", ACL="private", **version("k", 0))),
        *data_reads("k", **ANONYMOUS),
    )
    steps = _objects("k")
    acls = [{"ACL": "authenticated-read"}, {"ACL": "bucket-owner-full-control"}]
    acls += [grant(f"Grant{name}") for name in ("Read", "ReadACP", "WriteACP")]
    for acl in (*acls, guards.grant_in_body("READ"), {"ACL": "private"}):
        tries = [get("k"), head("k"), step("GetObjectAcl", "k"), put("k"), delete("k")]
        steps += [_object_acl("k", **acl), step("GetObjectAcl", "k")]
        steps += sent([*tries, _object_acl("k", ACL="public-read")], **ANONYMOUS)
        if "ACL" not in acl or acl["ACL"] != "bucket-owner-full-control":
            tries = [step("ListObjectsV2"), step("GetBucketAcl"), put("new"), get("source")]
            steps += [step("PutBucketAcl", **acl), step("GetBucketAcl")]
            steps += sent([*tries, step("PutBucketAcl", ACL="public-read")], **ANONYMOUS)
    yield _with_acls(*steps)
    yield _with_acls(
        *(*_objects("k"), *_open_upload("k-upload"), step("PutBucketAcl", ACL="public-read")),
        *(*listings(**ANONYMOUS), *_everything("k", **ANONYMOUS)),
        *(step("PutBucketAcl", ACL="public-read-write"), *reads("k", **ANONYMOUS)),
        *(*changes("k", **ANONYMOUS)[:6], REMOVERS[0]("k", 0, **ANONYMOUS)),
        *(*unauthorized.administration(**ANONYMOUS), *creations("new", **ANONYMOUS)),
        *(step("PutBucketAcl", ACL="private"), *listings(**ANONYMOUS), put("last", **ANONYMOUS)),
        put("denied", ACL="public-read"),
        *optional([set_policy(statement("Deny", _READ, "denied"))]),
        *(*data_reads("denied", **ANONYMOUS), *optional([step("DeleteBucketPolicy")])),
    )


def _public_by_acl() -> list[Step]:
    tries = [*data_reads("public", **ANONYMOUS), *listings(**ANONYMOUS)]
    return [*tries, *creations("anonymous", **ANONYMOUS)[:2]]


def _published_by_acl() -> list[Step]:
    public = [put("public", ACL="public-read") for _ in range(2)]
    return [*_objects("k"), *public]


def _public_access_blocks() -> Iterator[Program]:
    read_back, writable = (
        step("GetPublicAccessBlock"),
        step("PutBucketAcl", ACL="public-read-write"),
    )
    probes = probe([set_blocks()])
    yield _with_acls(
        *(*probes, *_published_by_acl(), writable, set_blocks("BlockPublicAcls"), read_back),
        *(*guards.public_acls("k"), put("private", ACL="private"), *_public_by_acl()[:2]),
        *(set_blocks("IgnorePublicAcls"), read_back, *_public_by_acl()),
        *(put("new", ACL="public-read"), get("new", **ANONYMOUS)),
        *(set_blocks(*BLOCKS[2:]), *_public_by_acl()[:2], put("other", ACL="public-read")),
        *(set_blocks(*BLOCKS), read_back, *_public_by_acl()[:2], put("all", ACL="public-read")),
        *(step("DeletePublicAccessBlock"), read_back, step("PutBucketAcl", ACL="private")),
    )
    everything = statement("Allow", f"{_READ} PutObject DeleteObject ListBucket", "public* .")
    harmless = statement("Deny", "GetObject", "nothing")
    variants = [
        statement("Allow", "GetObject", "k", Principal=principal)
        for principal in ("*", {"AWS": "*"}, {"AWS": ["*"]})
    ]
    variants += [statement("Allow", "PutObject", "k"), statement("Allow", "ListBucket", ".")]
    condition = {"StringLike": {"aws:Referer": f"{_SITE}/*"}}
    variants.append(statement("Allow", "GetObject", "k", Condition=condition))
    tries = [*data_reads("public", **ANONYMOUS), *listings(**ANONYMOUS)]
    tries += [*creations("public-new", **ANONYMOUS), *removals("public", **ANONYMOUS)]
    yield _with_policies(
        *(*probes, *_objects("k", "public"), set_policy(everything)),
        *(set_blocks("RestrictPublicBuckets"), read_back, *tries, get("public")),
        *(set_blocks(*BLOCKS[:2]), set_policy(everything), tries[0]),
        *(set_blocks("BlockPublicPolicy"), read_back, tries[0], set_policy(harmless)),
        *(*map(set_policy, variants), set_policy(harmless, variants[0]), get("k", **ANONYMOUS)),
        *(*sent([set_policy(variants[0])], **HOSTED), step("GetBucketPolicy")),
        *(step("GetBucketPolicyStatus"), set_blocks(*BLOCKS), set_policy(everything), tries[0]),
    )


def _ownership_controls() -> Iterator[Program]:
    enforce, read_back = set_ownership("BucketOwnerEnforced"), step("GetBucketOwnershipControls")
    yield _with_acls(
        *(*probe([set_ownership("BucketOwnerPreferred")]), read_back, *_published_by_acl()),
        *(step("PutBucketAcl", ACL="public-read"), enforce, step("PutBucketAcl", ACL="private")),
        *(enforce, read_back, *_public_by_acl(), *guards.public_acls("k"), *listings(**ANONYMOUS)),
        *(put("handed-over", ACL="bucket-owner-full-control"), put("plain"), Audit()),
        *(set_ownership("ObjectWriter"), read_back, *_public_by_acl()[:2]),
        *(step("DeleteBucketOwnershipControls"), read_back),
    )


def _server_encryption() -> Iterator[Program]:
    def written(name: str, **properties: Any) -> list[Step]:
        return [one for key, steps in _writes(name, **properties) for one in (*steps, head(key))]

    yield protected(
        *(*probe([put("k", 70 * KIB, **SSE_S3)]), put("source"), *written("asked", **SSE_S3)),
        *(*readers("k", 70 * KIB), copy("source", "source", **SSE_S3), put("empty", 0, **SSE_S3)),
        *(put("wrong", ServerSideEncryption="AES128"), copy("plain", "k"), put("source")),
        *(*probe([guards.set_encryption()]), step("GetBucketEncryption"), *written("default")),
        step("DeleteBucketEncryption"),
    )


def _customer_keys() -> Iterator[Program]:
    key, other = customer_key(1), customer_key(2)
    source_key, wrong_source_key = customer_key(1, "CopySource"), customer_key(2, "CopySource")
    # A store that compares only the digests accepts any key.
    forged = other | {"SSECustomerKeyMD5": key["SSECustomerKeyMD5"]}
    opening = [*guards.opening(), *guards.customer_key_probes(), *_objects()]
    written = [
        one
        for name, steps in _writes("written", **key)
        for one in (*steps, get(name), get(name, **other), get(name, **key))
    ]
    yield protected(
        *(*opening, *written, put("k", **key), put("k", 70 * KIB, **key)),
        *(one for keys in (key, {}, other, forged) for one in data_reads("k", **keys)),
        *(get("k", Range=span, **key) for span in ranges(70 * KIB)),
        *(
            one
            for keys in ({}, wrong_source_key, key, source_key)
            for one in copies_of("k", **keys)
        ),
        *(copy("k", "k", MetadataDirective="REPLACE"), copy("k", "k", **source_key, **other)),
        *(get("k", **key), get("k"), get("k", **version("k", 0), **other), put("empty", 0, **key)),
        *(get("empty"), get("empty", **other), set_tags("k", [("a", "b")]), get("k")),
        *(put("bad", **forged), put("bad", **key, **SSE_S3), copy("bad", "source", **forged)),
    )
    yield protected(
        *(*opening, start("k", **key), part("k", 1, 5 * MIB, **key), part("k", 2, **key)),
        *(part("k", 2), part("k", 2, **other), copy_part("k", 2, "source")),
        *(copy_part("k", 2, "source", **other), part("drop/sink", 1, **key), complete("k", **key)),
        *(one for keys in (key, {}, other) for one in data_reads("k", **keys)[1:4]),
        *(get("k", PartNumber=2, **keys) for keys in (key, {}, other)),
        get("k", Range=f"bytes={5 * MIB - 9}-", **key),
    )


def _cors() -> Iterator[Program]:
    exact = {"AllowedOrigins": [_SITE], "AllowedMethods": ["GET", "PUT"], "MaxAgeSeconds": 60}
    exact |= {"AllowedHeaders": ["x-app-*", "content-type"], "ExposeHeaders": ["ETag"]}
    pattern = {"AllowedOrigins": ["https://*.example.org"], "AllowedMethods": ["POST", "DELETE"]}
    origins = [_SITE, _OTHER_SITE, f"{_SITE}.example.net", f"{_SITE}:8443", _SITE[:-1], "null"]
    origins += ("http://app.example.com", "https://a.example.org", "https://aexample.org")
    origins += ("https://a.example.org.example.net", "https://appxexample.com")
    requests = [get("k"), head("k"), get("k", via="presigned"), get("missing"), put("new")]
    requests += [get("k", **ANONYMOUS), put("new", via="form"), delete("new"), get("k", **HOSTED)]
    requests += [step("ListObjectsV2"), start("new"), delete_many(["new"]), copy("new", "k")]
    short = [preflight(_SITE, "GET"), preflight(_SITE, "PUT"), get("k", Origin=_SITE)]
    yield protected(
        *(put("k"), *probe([guards.set_cors(exact, pattern)]), step("GetBucketCors")),
        *(preflight(origin, method) for origin in origins for method in ("GET", "DELETE")),
        *(get("k", Origin=origin) for origin in origins),
        *(preflight(_SITE, method) for method in ("PUT", "POST", "HEAD")),
        *(preflight(origin, "GET", **HOSTED) for origin in origins[:2]),
        *(
            preflight(_SITE, "PUT", RequestHeaders=names)
            for names in ("x-app-a", "Content-Type, x-app-b", "x-other", "x-app-a,x-other")
        ),
        preflight(origins[7], "POST", RequestHeaders="x-app-a"),
        *(one for origin in (*origins[:2], origins[7]) for one in sent(requests, Origin=origin)),
        *elsewhere([put("k"), *short]),
        *(guards.set_cors({"AllowedOrigins": ["*"], "AllowedMethods": ["GET"]}), *short),
        *(step("DeleteBucketCors"), step("GetBucketCors"), *short),
    )


def _copies_between_buckets() -> Iterator[Program]:
    odd = "a b+c%20/ü?"
    sources = [put("k", Tagging=TAGS, **PROPERTIES), put("k", 70 * KIB, **PROPERTIES), put(odd)]
    copies = [copy("k", "k"), copy("old", "k", 0), copy(odd, odd), copy("none", "only-here")]
    copies += [copy("replaced", "k", MetadataDirective="REPLACE"), copy("hosted", "k", **HOSTED)]
    copies += [copy_part("parts", 1, "k", 0), copy_part("parts", 1, "k")]
    guarded = [*map(from_elsewhere, copies_of("k"))]
    denial = set_policy(statement("Deny", _READ, "k"))
    yield protected(
        *(
            *guards.opening(),
            *elsewhere([*guards.opening(), *sources]),
            *_objects("k", "only-here"),
        ),
        *(*probe([from_elsewhere(copy("probe", "k"))]), start("parts")),
        *(*map(from_elsewhere, copies), complete("parts"), step("GetObjectTagging", "old")),
        # Only the policy of the source's bucket decides about reading the source.
        *(*elsewhere(optional([denial])), *guarded, *copies_of("k")),
        *elsewhere(optional([step("DeleteBucketPolicy")])),
        *(*optional([denial]), *guarded),
        *optional([set_policy(statement("Allow", f"PutObject {_READ}", "*"))]),
        *sent(guarded, **ANONYMOUS),
        *optional([set_policy(statement("Deny", "PutObject", "drop/*"))]),
        *(*guarded, *optional([step("DeleteBucketPolicy")])),
        # A copy has the protections of its own bucket, and not those of its source.
        *(
            *elsewhere(optional([put("public", ACL="public-read")])),
            *optional([guards.set_encryption()]),
        ),
        from_elsewhere(copy("private", "public")),
        # An account may ignore public ACLs, so the audit must not expect a public source.
        *elsewhere([delete("public", **version("public")), delete("public")]),
        *(*elsewhere([delete("k")]), from_elsewhere(copy("deleted", "k"))),
    )


def _virtual_hosts() -> Iterator[Program]:
    keys = ("dir/a b+ü%20", "k")
    steps = [one for name, write in WRITERS.items() for one in write(f"dir/{name}", 100)]
    steps += [*map(put, keys), *readers(keys[0], 100), set_tags("k", [("a", "b")])]
    steps += [step("GetObjectTagging", "k"), *listings(), *_open_upload("k-upload")]
    # A key that starts with the bucket's name must not be taken for a path-style address.
    own_name = Symbol(lambda scope: f"{scope.bucket.name}/k")
    steps += sent([put("k"), get("k")], Key=own_name)
    for flaw in ("anonymous", "wrong-secret", "expired"):
        tries = [get("k"), get("k", via="presigned"), put("k"), put("k", via="form"), delete("k")]
        steps += sent([*tries, step("ListObjectsV2"), delete_many(["k"])], flaw=flaw)
    steps += [get("k", via=via, flaw="other-host") for via in ("header", "presigned")]
    steps += [on_upload("AbortMultipartUpload", "k-upload"), delete(keys[0]), delete_many(["k"])]
    yield protected(
        *(*probe([step("HeadBucket", **HOSTED)]), *sent(steps, **HOSTED)),
        *elsewhere([put("k", **HOSTED), get("dir/header", **HOSTED)]),
    )


def _second_account() -> Iterator[Program]:
    def for_second(effect: str, actions: str, resources: str) -> dict[str, Any]:
        return statement(effect, actions, resources, Principal={"CanonicalUser": SECOND_ID})

    def program(*actions: Action, **options: Any) -> Program:
        is_available = Symbol(lambda scope: SECOND_ID.resolve(scope) and None)
        probes = probe([step("HeadBucket", ExpectedBucketOwner=is_available)])
        return protected(*probes, *guards.opening(), *actions, **options)

    setup = [*_objects("k", "shared/k"), *_open_upload("k-upload")]
    yield program(
        *(*setup, *_everything("k", **SECOND), *listings(**SECOND)),
    )
    yield program(*unauthorized.every_operation("second"))
    shared = for_second("Allow", "GetObject", "shared/*")
    drop = for_second("Allow", "PutObject", "drop/*")
    yield program(
        *(*setup, *probe([set_policy(shared, drop), get("shared/k", **SECOND)])),
        *(*reads("shared/k", **SECOND), *reads("k", **SECOND), get("shared/k", **ANONYMOUS)),
        *(*creations("shared/k", **SECOND), *creations("drop/k", "shared/k", **SECOND)),
        *(*removals("shared/k", **SECOND), *optional([set_blocks(*BLOCKS)])),
        *(set_policy(shared), get("shared/k", **SECOND), *optional([set_blocks()])),
        *probe([set_policy(statement("Allow", "GetObject", "*")), get("k", **SECOND)]),
        set_policy(statement("Allow", "GetObject", "*"), for_second("Deny", "GetObject", "k")),
        *(*data_reads("k", **SECOND), get("k", **ANONYMOUS), get("k")),
        *optional([set_blocks("RestrictPublicBuckets")]),
        *(*data_reads("shared/k", **SECOND), step("DeleteBucketPolicy")),
    )
    yield program(
        *(*setup, *guards.acl_probes(), _object_acl("k", **grant("GrantRead", SECOND_ID))),
        *(step("GetObjectAcl", "k"), *_everything("k", **SECOND), get("k", **ANONYMOUS)),
        *(_object_acl("shared/k", ACL="authenticated-read"), get("shared/k", **SECOND)),
        *optional([set_blocks("IgnorePublicAcls")]),
        *(get("shared/k", **SECOND), get("k", **SECOND)),
        *(step("PutBucketAcl", **grant("GrantWrite", SECOND_ID)), put("theirs", **SECOND)),
        *(*copies_of("source", **SECOND), *listings(**SECOND), step("PutBucketAcl", ACL="private")),
        *optional([set_ownership("BucketOwnerEnforced")]),
        *(*data_reads("k", **SECOND), get("theirs", **SECOND), get("theirs")),
    )
    deleter = for_second("Allow", "DeleteObjectVersion PutObjectRetention", "*")
    yield program(
        *(*guards.lock_probes(), put("k", **retention(_GOVERNANCE)), put("held", **HOLD)),
        *(*probe([set_policy(deleter)]), *(one("k", 0, **BYPASS, **SECOND) for one in REMOVERS)),
        *(shift("k", _GOVERNANCE, -5, **BYPASS, **SECOND), set_hold("held", "OFF", **SECOND)),
        needs=Needs.LOCKED,
    )


PROTECTIONS = (
    Feature("Object Lock", _object_lock),
    Feature("Unauthorized requests", _unauthorized_requests),
    Feature("Denying policies", _denying_policies),
    Feature("Allowing policies", _allowing_policies),
    Feature("Policy conditions", _policy_conditions),
    Feature("Policy elements", _policy_elements),
    Feature("ACLs", _acls),
    Feature("Public access blocks", _public_access_blocks),
    Feature("Ownership controls", _ownership_controls),
    Feature("SSE-S3", _server_encryption),
    Feature("SSE-C", _customer_keys),
    Feature("CORS", _cors),
    Feature("Copies between buckets", _copies_between_buckets),
    Feature("Virtual-hosted addresses", _virtual_hosts),
)
SECOND_ACCOUNT = Feature("Second account", _second_account)
RETENTION_EXPIRY = Feature("Retention expiry", _retention_expiry)
