"""The fixed programs that `rucketctl verify` runs, grouped by feature.

Every way of writing meets every way of reading, and every kind of request meets every kind of bad
credentials. Each program ends with an audit, which shows whether refused requests had an effect.
"""

from __future__ import annotations

import gzip
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.s3 import bucket_location
from rucket_platform.s3model.model.content import ALGORITHMS, Content
from rucket_platform.s3model.random_programs import random_program
from rucket_platform.s3model.steps import (
    WRONG_ETAG,
    Action,
    Audit,
    Needs,
    Pause,
    Program,
    Step,
    Symbol,
    Together,
    digest,
    etag,
    former_etag,
    incidental,
    named,
    part_etag,
    part_list,
    part_number,
    removed_version_id,
    step,
    upload_id,
    version_id,
)
from rucket_platform.s3model.ways import (
    KIB,
    MIB,
    OTHER_PROPERTIES,
    OVERRIDES,
    PROPERTIES,
    TAGS,
    WRITERS,
    attributes,
    complete,
    conditions,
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
    similar_keys,
    start,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

_BAD_CREDENTIALS = ("wrong-secret", "anonymous", "unknown-key", "expired")
_ALTERATIONS = ("other-key", "other-method", "short-signature", "future")
_LISTINGS = ("ListObjects", "ListObjectsV2")
_TREE = "a a-b a.b a0 b/1 b/2 b/c/1 b/c/2 b0 c/1 d--e--f d--g e Z ~".split()
_UNUSUAL_KEYS = (
    *("a b", "a+b", "a%20b", "a%2Bb", "a%2Fb", "100%", "a&b=<c>", "q?versionId=1#f", "'\"`"),
    *("Case", "case", "a;b,c:d@e$f", "~!*()[]{}^|", "back\\slash", "dir +%/file", " padded "),
    *("größe-日本", "caf\u00e9", "cafe\u0301", "\uff5e", "\U0001f600", ".hidden", "dot.", "&amp;"),
)


@dataclass(frozen=True, slots=True)
class Feature:
    """A group of programs, which becomes a check of `verify`.

    Attributes:
        is_essential: Whether a store fails if it states that it lacks the feature.
    """

    name: str
    programs: Callable[[], Iterable[Program]]
    is_essential: bool = False
    is_conditional_write: bool = False


def _program(*actions: Action, **options: Any) -> Program:
    return Program((*actions, Audit()), **options)


def _all(*steps: Step) -> Together:
    return Together(steps)


def _also(*steps: Step) -> Together:
    return Together(incidental(steps))


def _life_cycle(writer: str, needs: Needs = Needs.ANY) -> Program:
    """Write, overwrite and delete an object in one way, and read it in every way."""
    size = 64 * KIB + 1001

    def write(key: str, size: int, **properties: Any) -> list[Step]:
        steps = WRITERS[writer](key, size, **properties)
        return incidental(steps) if needs is Needs.VERSIONED else steps

    return _program(
        *write("k", size, **PROPERTIES),
        _also(*readers("k", size)),
        # The same size and the same second defeat caches that compare only those.
        *write("k", size),
        _also(get("k"), head("k"), get("k", Range="bytes=-10"), step("ListObjectsV2")),
        *write("k", 10, **OTHER_PROPERTIES),
        *write("empty", 0, **OTHER_PROPERTIES),
        *write("deleted", 10),
        delete("deleted"),
        needs=needs,
    )


def _sizes(sizes: Sequence[int], **options: Any) -> Program:
    keys = {f"size-{size}": size for size in sizes}
    tails = (get(key, Range=f"bytes={max(0, size - 9)}-") for key, size in keys.items())
    return _program(
        _all(*(put(key, size, **options) for key, size in keys.items())),
        _also(*map(get, keys), *tails),
    )


def _around(*boundaries: int) -> list[int]:
    return [boundary + offset for boundary in boundaries for offset in (-1, 0, 1)]


def _literal(key: str, value: bytes, times: int = 1, **options: Any) -> Step:
    source = f"{value!r} * {times}" if times > 1 else repr(value)
    return step("PutObject", key, Body=Content(value * times, source), **options)


def _special_bodies(via: str) -> Together:
    return _all(
        _literal("zeros", b"\0", 70_000, via=via),
        _literal("text", b"\xef\xbb\xbf one\r\ntwo\n\xff\0\r\n", via=via, ContentType="text/plain"),
        _literal("framing", b"1;chunk-signature=0\r\nx\r\n0\r\n\r\n--\r\n", via=via),
        _literal("json", b'{"a": 1}  \n', 300, via=via, ContentType="application/json"),
    )


def _write_and_read() -> Iterator[Program]:
    yield _life_cycle("header")
    yield _life_cycle("unsigned-payload")
    yield _sizes([1, *_around(KIB, 4 * KIB, 16 * KIB, 64 * KIB, 128 * KIB)])
    yield _sizes(_around(MIB))
    yield _program(
        _special_bodies("header"),
        put("form-type", ContentType="application/x-www-form-urlencoded"),
        put("many", Metadata={f"name-{number}": f"{number}" * 20 for number in range(30)}),
        put("long", Metadata={"long": "abcdefghij" * 170}),
        put("too-long", Metadata={"a": "x" * 1500, "b": "y" * 1500}),
    )
    # The first write shows that a denial of the second is not a missing permission.
    spaces = {"spaces": "a  b", "empty": ""}
    yield _program(put("plain"), put("k", Metadata=spaces), alias="metadata-values")
    symbols = {"under_score": "a", "quoted": '"x"'}
    yield _program(put("plain"), put("k", Metadata=symbols), alias="metadata-symbols")
    singly = (get("stored", **{name: value}) for name, value in OVERRIDES.items())
    overridden = (
        read(key, via=via, **OVERRIDES)
        for key in ("stored", "bare")
        for read, via in ((get, "header"), (get, "presigned"), (head, "header"))
    )
    yield _program(
        _all(put("stored", ContentEncoding="br", **PROPERTIES), put("bare")),
        _also(*singly, *overridden, get("stored", Range="bytes=1-5", **OVERRIDES)),
    )
    extras = {"StorageClass": "REDUCED_REDUNDANCY", "WebsiteRedirectLocation": "/other"}
    for writer in ("header", "header part", "copy", "replacing copy"):
        yield _program(*incidental(WRITERS[writer]("k", 10, **extras)))
    zipped = gzip.compress(b"compressed " * 20, mtime=0)
    yield _program(
        _literal("k", zipped, ContentEncoding="gzip", ContentType="text/plain"),
        _also(_literal("streamed", zipped, ContentEncoding="gzip", via="streamed"), copy("c", "k")),
        *incidental(WRITERS["header part"]("parts", 10, ContentEncoding="br")),
        _also(head("k"), get("k", Range="bytes=2-9")),
        alias="content-encoding",
    )


def _overwrite_and_delete() -> Iterator[Program]:
    def look() -> Together:
        return _all(get("k"), head("k"), step("ListObjectsV2"))

    changes = (put("k", 200_000), put("k", 10), put("k", 10), put("k", 0), delete("k"), put("k"))
    yield _program(
        look(),
        *(action for change in changes for action in (change, look())),
        *(delete("k"), delete("k"), delete("never"), put("k", 5000), put("old"), put("doomed")),
        later=(Audit(), put("k", 5000), delete("doomed"), Audit()),
    )
    # Stores that deduplicate must count references.
    twins = [_literal(key, b"same", 20_000, Metadata={"name": key}) for key in "abc"]
    yield _program(*twins, delete("a"), put("b"), _literal("c", b"same", 20_000))
    yield _program(
        _all(*map(put, ("dir/1", "dir/2", "gone/deep/1"))),
        _all(get("dir"), head("dir"), head("dir/")),
        _all(delete("dir"), delete("dir/"), delete("gone/deep/1")),
        *(Audit(), put("dir/", 0), delete("dir/"), Audit(), put("dir/", 0)),
        *incidental([delete_many(["dir/"]), start("unfinished/k"), part("unfinished/k", 1)]),
        step("ListObjects", Delimiter="/"),
        alias="key-names/directories",
    )
    yield _program(_all(*map(put, ("k", "k1", "k.bak"))), get("K"), delete("k"))
    yield _program(
        put("old"),
        *(put(key, 200_000, via="unsigned-payload", flaw="cut-off") for key in ("old", "new")),
        Pause(0.3),
    )


def _listings(operation: str, marker: str) -> list[Step]:
    """Return listings of `_TREE` with each combination of parameters."""
    limit = "MaxUploads" if operation == "ListMultipartUploads" else "MaxKeys"
    choices: list[dict[str, Any]] = [
        {},
        *({limit: size} for size in (1, 4, len(_TREE) - 1, len(_TREE))),
        *({"Delimiter": "/", limit: size} for size in (1, 2, 5, 1000)),
        *({"Prefix": prefix} for prefix in ("a", "b/", "b/c/1", "none", "A", "b/c/1/")),
        *({"Prefix": prefix, "Delimiter": "/"} for prefix in ("b", "b/", "b/c", "none/")),
        {"Prefix": "b/", limit: 1},
        {"Prefix": "b/", "Delimiter": "/", limit: 2},
        {"Prefix": "d--", "Delimiter": "--"},
        {"Prefix": "a", "Delimiter": "."},
        *({marker: key} for key in ("a", "a1", "b/1", "~", "~~")),
        {marker: "a0", limit: 3},
        {marker: "b/1", "Prefix": "b/"},
        {marker: "a0", "Delimiter": "/"},
        {marker: "b/", "Delimiter": "/"},
    ]
    # MinIO states that it does not implement a marker outside the prefix.
    outside: list[dict[str, Any]] = [{marker: key, "Prefix": "b/"} for key in ("a", "c")]
    steps = [step(operation, **choice) for choice in choices]
    return steps + incidental(step(operation, **choice) for choice in outside)


def _listing() -> Iterator[Program]:
    tree = _all(*(put(key, size) for size, key in enumerate(_TREE)))
    for operation, marker in zip(_LISTINGS, ("Marker", "StartAfter"), strict=True):
        yield _program(
            step(operation),
            tree,
            _all(*_listings(operation, marker), step(operation, MaxKeys=0)),
            step(operation, via="unencoded", MaxKeys=6),
            # A page's position must survive changes before it, as in `aws s3 rm --recursive`.
            step(operation, MaxKeys=3, paging="first"),
            _all(delete("Z"), delete("a"), delete("a-b"), put("z")),
            step(operation, MaxKeys=3, paging="rest"),
        )
    yield _program(put("k"), _also(step("ListObjectsV2", FetchOwner=True)))


def _large_listings() -> Iterator[Program]:
    keys = [f"many/{number:04}" for number in range(1003)]
    yield Program(
        (
            Together([_literal(key, b"x") for key in keys]),
            _all(
                step("ListObjects"),
                step("ListObjectsV2", MaxKeys=5000),
                step("ListObjectsV2", Delimiter="/"),
                *incidental([step("ListObjectVersions")]),
            ),
            *incidental([delete_many(keys[:1001]), delete_many(keys[1:1001])]),
            step("ListObjectsV2"),
        ),
        later=(step("ListObjectsV2"),),
    )


def _requests(**how: Any) -> list[Step]:
    """Return each kind of request for the objects of `_with_bad_credentials`."""
    return [
        *(get("k", **how), head("k", **how), attributes("k", **how), get("missing", **how)),
        get("k", Range="bytes=0-9", **how),
        get("k", IfNoneMatch=etag("k"), **how),
        get("k", VersionId=version_id("k"), **how),
        step("GetObjectTagging", "k", **how),
        *(step(one, **how) for one in (*_LISTINGS, "ListObjectVersions", "ListMultipartUploads")),
        on_upload("ListParts", "upload", **how),
        *(put("new", **how), put("k", **how), copy("copy", "k", None, **how)),
        set_tags("k", [("a", "b")], **how),
        step("DeleteObjectTagging", "k", **how),
        *(start("other", **how), part("upload", 2, 10, **how)),
        copy_part("upload", 1, "k", None, **how),
        complete("upload", [1], -1, **how),
        on_upload("AbortMultipartUpload", "upload", -1, **how),
        delete("k", **how),
        delete("k", VersionId=version_id("k"), **how),
        delete_many(["k"], is_quiet=False, **how),
    ]


def _with_bad_credentials(steps: Iterable[Step], needs: Needs = Needs.ANY) -> Program:
    steps = incidental(steps)
    if any(one.key == "upload" for one in steps):
        steps = incidental([start("upload"), part("upload", 1), *steps])
    return _program(put("k"), get("k"), *steps, needs=needs)


def _authentication() -> Iterator[Program]:
    for flaw in _BAD_CREDENTIALS:
        yield _with_bad_credentials(_requests(flaw=flaw))
    for flaw in (*_ALTERATIONS, "version-2"):
        yield _with_bad_credentials(
            [get("k", flaw=flaw), put("k", flaw=flaw), delete("k", flaw=flaw)]
        )
    yield _with_bad_credentials(
        [
            step("ListObjectsV2", MaxKeys=5, flaw="added-query"),
            get("k", flaw="added-query", **OVERRIDES),
        ]
    )
    yield _with_bad_credentials(
        put("k", via=via, flaw=flaw)
        for via in ("unsigned-payload", "streamed", "trailer", "signed-trailer")
        for flaw in ("wrong-secret", "unknown-key", "expired")
    )
    for flaw in ("other-header", "unsigned-header"):
        yield _with_bad_credentials([put("k", flaw=flaw, **_color(flaw))])


def _color(flaw: str) -> dict[str, Any]:
    return {"Metadata": {"color": "signed"}} if flaw == "other-header" else {}


def _presigned_urls() -> Iterator[Program]:
    yield _life_cycle("presigned")
    yield _program(
        put("a b+ü", via="presigned", flaw="aged"),
        _all(get("a b+ü", via="presigned", flaw="aged"), head("a b+ü", via="presigned")),
        _also(get("a b+ü", via="presigned", Range="bytes=5-9")),
        delete("a b+ü", via="presigned"),
    )
    yield _with_bad_credentials(_requests(via="presigned"))
    for flaw in ("wrong-secret", "expired"):
        yield _with_bad_credentials(_requests(via="presigned", flaw=flaw))
    yield _with_bad_credentials(
        request("k", via="presigned", flaw=flaw)
        for flaw in ("unknown-key", "long-lived", "other-query", *_ALTERATIONS)
        for request in (get, put)
    )
    for flaw in ("other-header", "unsigned-header"):
        yield _with_bad_credentials([put("k", via="presigned", flaw=flaw, **_color(flaw))])
    yield _with_bad_credentials([delete("k", via="presigned", flaw="other-method")])
    added: dict[str, Any] = {"via": "presigned", "flaw": "added-query"}
    yield _with_bad_credentials(
        [
            get("k", ResponseContentType="text/html", **added),
            get("k", VersionId=version_id("k"), **added),
            step("GetObjectTagging", "k", **added),
            part("upload", 1, 10, **added),
        ]
    )


def _streamed_uploads() -> Iterator[Program]:
    for via in ("streamed", "trailer", "signed-trailer"):
        yield _life_cycle(via)
        yield _sizes([*_around(64 * KIB), 128 * KIB, MIB + 1], via=via)
        yield _program(_special_bodies(via), put("k"), put("k", via=via, flaw="short-stream"))
        yield _program(put("k"), put("k", 150_000, via=via, flaw="other-body"))


def _form_uploads() -> Iterator[Program]:
    yield _life_cycle("form")
    yield _sizes([64 * KIB, MIB + 1], via="form")
    yield _program(_special_bodies("form"), put("a b+ü%20", via="form"))
    variants = ("filename", "status-200", "status-201")
    yield _program(*(put(f"dir/{variant} 1.txt", via="form", flaw=variant) for variant in variants))
    flaws = [*_BAD_CREDENTIALS, "short-signature", "too-large", "too-small"]
    flaws += ["other-key", "other-prefix", "other-bucket"]
    yield _program(put("d/k"), *(put("d/k", via="form", flaw=flaw) for flaw in flaws))
    for flaw in ("other-header", "unsigned-header"):
        yield _program(put("k"), put("k", via="form", flaw=flaw, **_color(flaw)))


def _unusual_keys() -> Iterator[Program]:
    def exercise(alias: str, keys: Sequence[str], needs: Needs = Needs.ANY) -> Program:
        listings = [step(one, MaxKeys=2) for one in _LISTINGS]
        listings += [step(one, Delimiter="/") for one in _LISTINGS]
        listings += [step("ListObjectsV2", Prefix=key) for key in keys[:3]]
        listings += [step("ListObjectsV2", StartAfter=key) for key in keys[:3]]
        if alias != "control-characters":
            listings += [step(one, via="unencoded") for one in _LISTINGS]
        return _program(
            _all(*(put(key, 0 if key.endswith("/") else 20) for key in keys)),
            _all(*map(get, keys), *listings),
            _also(step("ListObjectVersions", MaxKeys=3)),
            _also(*(copy(f"copies/{number}", key) for number, key in enumerate(keys))),
            _all(*map(delete, keys[::2])),
            *incidental([delete_many(keys[1::2])] * (alias != "control-characters")),
            needs=needs,
            alias=f"key-names/{alias}",
        )

    yield exercise("punctuation", _UNUSUAL_KEYS)
    # A store may fall back to a similar key only if the requested key is missing.
    for keys in (
        ("a b", "c+d", "e%41", "Case", "f\\g", "h;i?j"),
        ("caf\u00e9", "u\u0308 ", "\ufb01"),
    ):
        missing = [one for key in keys for one in similar_keys(key)]
        yield _program(
            _all(*map(put, keys)),
            _all(*map(get, missing), *map(head, missing)),
            _all(*(step("ListObjectsV2", Prefix=one) for one in missing)),
            _all(*map(delete, missing)),
            *incidental([delete_many(missing)]),
            alias="key-names/similar",
        )
    yield exercise("folders", ("empty/", "full/", "full/k", "other/k"))
    yield exercise("nested", ("a", "a/b", "a/b/c", "a!"))
    yield exercise("long", ("a*to*1024", "b*to*300"))
    yield exercise("long-segments", ("s" * 300, "s" * 300 + "t"))
    yield exercise("control-characters", ("line\nbreak", "tab\there"))
    yield exercise("slashes", ("a//b", "a/b", "/c", "c"), Needs.TEMPORARY)
    yield exercise("dots", ("a/./b", "a/b", "d/../e", "e"), Needs.TEMPORARY)
    yield _program(put("k*to*1025"), alias="key-names/too-long")
    yield _program(
        *incidental(one for key in _UNUSUAL_KEYS[:8] for one in WRITERS["header part"](key, 10)),
        alias="key-names/multipart",
    )


def _upload_checksums() -> Iterator[Program]:
    wrong = digest("MD5", is_correct=False)
    yield _program(
        put("k", **digest("MD5")),
        *(put(key, size, **wrong) for key, size in (("k", 100), ("empty", 0), ("large", MIB + 1))),
        put("k", ContentMD5="malformed"),
        *incidental(put("k", via=via, **wrong) for via in ("unsigned-payload", "presigned")),
        *incidental([start("p"), part("p", 1, **digest("MD5")), part("p", 1, **wrong)]),
    )
    yield _program(put("k"), put("k", flaw="other-body"))
    yield _program(*incidental([start("p"), part("p", 1), part("p", 1, flaw="other-body")]))
    others = [delete_many(["k"], flaw="wrong-md5"), set_tags("k", [("a", "b")], flaw="wrong-md5")]
    yield _program(put("k"), *incidental([put("k", via="streamed", **wrong), *others]))


def _additional_checksums() -> Iterator[Program]:
    def look(key: str) -> Together:
        mode: dict[str, Any] = {"ChecksumMode": "ENABLED"}
        partial_read = get(key, Range="bytes=1-9", **mode)
        return _also(get(key, **mode), head(key, **mode), partial_read, attributes(key))

    for algorithm in ALGORITHMS:
        right, wrong = digest(algorithm), digest(algorithm, is_correct=False)
        yield _program(
            *(put("k", 70_000, **right), look("k"), put("k", **wrong), put("new", **wrong)),
            *incidental([copy("copy", "k"), copy("other", "k", ChecksumAlgorithm="SHA256")]),
            *(look("copy"), look("other"), put("k"), look("k")),
            *incidental([put("trailer", 70_000, via="trailer", **right)]),
            *incidental(put("trailer", via=via, **wrong) for via in ("trailer", "signed-trailer")),
            look("trailer"),
        )
    for algorithm, kind in (("SHA256", "COMPOSITE"), ("CRC32", "FULL_OBJECT")):
        right, wrong = digest(algorithm), digest(algorithm, is_correct=False)
        mismatch = complete("k", ChecksumType=kind, **wrong)
        if kind == "COMPOSITE":
            mismatch = complete("k", MultipartUpload=part_list("k", ChecksumSHA256="A" * 43 + "="))
        upload = [
            start("k", ChecksumAlgorithm=algorithm, ChecksumType=kind),
            *(part("k", 1, 5 * MIB, **right), part("k", 2, 100, **right), part("k", 2, 9, **wrong)),
            *(on_upload("ListParts", "k"), mismatch, complete("k")),
        ]
        yield _program(
            *incidental(upload),
            _also(head("k", ChecksumMode="ENABLED"), attributes("k"), attributes("k", MaxParts=1)),
            _also(get("k", Range="bytes=-50", ChecksumMode="ENABLED")),
        )


def _range_reads() -> Iterator[Program]:
    for size in (10, 200_000):
        edges = ("0-", f"0-{size - 1}", f"0-{size}", "-1", f"-{size}", f"-{size + 1}", "1-")
        outside = (f"{size}-", f"{size}-{size + 5}", f"{2**32}-", f"2-{2**32 + 3}", "5-2", "-0")
        spans = [*ranges(size), *(f"bytes={span}" for span in (*edges, *outside))]
        yield _program(
            put("k", size, **PROPERTIES),
            _all(*(get("k", Range=span) for span in spans)),
            _also(*(head("k", Range=span) for span in (*spans[:3], f"bytes={size}-"))),
        )
    yield _program(put("k", 0), _all(get("k", Range="bytes=0-"), get("k", Range="bytes=-1")))
    yield _program(get("missing", Range="bytes=0-9"))


def _across(key: str, *offsets: int) -> list[Step]:
    """Return ranges that end at, start at and cross each offset."""
    spans = [
        span for at in offsets for span in ((at - 9, at - 1), (at, at + 9), (at - 70, at + 70))
    ]
    return [get(key, Range=f"bytes={first}-{last}") for first, last in spans]


def _large_objects() -> Iterator[Program]:
    boundaries = (4 * KIB, 64 * KIB, MIB, 2 * MIB, 4 * MIB, 5 * MIB, 8 * MIB)
    spans = ("bytes=-70000", f"bytes={7 * MIB + 1}-", f"bytes=1-{2 * MIB + 5}")
    yield _program(
        put("k", 8 * MIB + 4097, **PROPERTIES),
        _all(get("k"), head("k")),
        _also(*_across("k", *boundaries), *(get("k", Range=span) for span in spans)),
        *incidental([copy("copy", "k"), delete("k"), get("copy")]),
    )


def _conditional_reads() -> Iterator[Program]:
    choices = conditions("k")
    yield _program(
        *(put("k"), head("k"), put("k"), head("k")),
        _all(*(read("k", **choice) for choice in choices for read in (get, head))),
        _also(*(get("k", Range="bytes=1-5", **choice) for choice in choices[:8])),
        _all(get("missing", IfMatch=WRONG_ETAG), get("missing", IfNoneMatch="*")),
    )
    lists = (etag("k", -1, f"{WRONG_ETAG}, {{}}"), "*")
    reads = (get("k", **{name: one}) for name in ("IfMatch", "IfNoneMatch") for one in lists)
    unquoted = Symbol(lambda scope: etag("k").resolve(scope).strip('"'))
    bare = (get("k", IfMatch=unquoted), get("k", IfNoneMatch=unquoted))
    yield _program(put("k"), _all(*reads, *bare), alias="etag-lists")
    yield _program(
        *incidental(WRITERS["header part"]("k", 100)),
        head("k"),
        _all(*(get("k", **choice) for choice in choices[:8])),
    )


def _copy() -> Iterator[Program]:
    yield _life_cycle("copy")
    yield _life_cycle("replacing copy")
    yield _program(
        *(put("k", 70_000, **PROPERTIES), put("old", **OTHER_PROPERTIES), put("kept")),
        *(copy("old", "k"), copy("ignores", "k", None, **OTHER_PROPERTIES), copy("again", "old")),
        *(copy("new", "missing"), copy("kept", "missing"), copy("k", "k"), get("k")),
        copy("k", "k", None, MetadataDirective="REPLACE", **OTHER_PROPERTIES),
        Audit(),
        *(put("k"), delete("old")),
        later=(copy("late", "again"), Audit()),
    )
    choices = conditions("k", "CopySource")
    yield _program(
        *(put("k"), put("k"), head("k")),
        _also(*(copy(f"copy-{n}", "k", None, **choice) for n, choice in enumerate(choices))),
    )


def _multipart_uploads() -> Iterator[Program]:
    yield _life_cycle("header part")
    for via in ("streamed", "trailer", "presigned"):
        yield _program(
            *incidental(WRITERS[f"{via} part"]("k", 70_000)), _also(*readers("k", 70_000))
        )
    part_reads = (
        read("k", PartNumber=part_number("k", n)) for n in (2, 3, 4) for read in (get, head)
    )
    yield _program(
        *(put("k"), start("k", **PROPERTIES), part("k", 3, 500), part("k", 4)),
        _all(part("k", 2, 5 * MIB), part("k", 1, 5 * MIB + 1)),
        *(part("k", 3, 1000), get("k"), on_upload("ListParts", "k")),
        *(complete("k", [1, 2, 3]), get("k")),
        _also(*_across("k", 5 * MIB + 1, 8 * MIB, 10 * MIB + 1), get("k", Range="bytes=-2000")),
        _also(*part_reads, attributes("k")),
        *incidental([copy("copy", "k"), get("copy", Range=f"bytes={5 * MIB - 9}-")]),
    )
    # As text, 10 sorts before 2.
    yield _program(
        *(start("k"), part("k", 10), part("k", 2, 5 * MIB), complete("k"), get("k")),
    )
    # The omitted parts are valid, so no other rule stops a store that includes them.
    yield _program(
        *(start("k"), _all(part("k", 1, 5 * MIB), part("k", 2, 5 * MIB), part("k", 3))),
        *(complete("k", [2, 1]), complete("k", [1, 3])),
    )
    yield _program(start("k"), part("k", 1, 5 * MIB), part("k", 2), complete("k", [1]))
    # These ETags are genuine, but belong to a replaced part, another part and another upload.
    for other in (part_etag("k", 1, is_replaced=True), part_etag("k", 2), part_etag("k", 1, 0)):
        yield _program(
            *(start("k"), part("k", 1), start("k"), part("k", 1), part("k", 1), part("k", 2)),
            *(complete("k", MultipartUpload=part_list("k", [1], ETag=other)), complete("k", [1])),
        )
    yield _program(start("k"), part("k", 1, 5 * MIB - 1), part("k", 2), complete("k"))
    for refused in (
        complete("k", [2]),
        complete("k", []),
        complete("k", [1, 1]),
        complete("k", MultipartUpload=part_list("k", ETag=WRONG_ETAG)),
        *incidental([complete("k", MpuObjectSize=101)]),
        *(part("k", number) for number in (0, 10_001)),
        step("UploadPart", "other", UploadId=upload_id("k"), PartNumber=1, Body=Content()),
    ):
        yield _program(start("k"), part("k", 1), refused, get("k"), complete("k", [1]))
    for end in (on_upload("AbortMultipartUpload", "k"), complete("k")):
        yield _program(
            *(put("k"), start("k"), part("k", 10_000), end, on_upload("ListParts", "k")),
            *(get("k"), complete("k"), on_upload("AbortMultipartUpload", "k"), get("k")),
            part("k", 1),
        )
    yield _program(
        *(start("k", **PROPERTIES), start("k", **OTHER_PROPERTIES), start("k")),
        *(part("k", 1, 10 + upload, upload=upload) for upload in range(3)),
        _all(head("k"), step("ListObjectsV2")),
        *(on_upload("AbortMultipartUpload", "k"), complete("k", upload=0), get("k")),
        *(complete("k", upload=1), start("slow"), part("slow", 1)),
        later=(complete("slow"), Audit()),
    )
    yield _program(
        start("k"),
        _all(*(part("k", number, number) for number in (*range(1, 12), 100, 1001))),
        _all(*(on_upload("ListParts", "k", MaxParts=size) for size in (1, 5, 13))),
        # Never name the last part here, because that crashes the process of MinIO 2025-01-20.
        _all(*(on_upload("ListParts", "k", PartNumberMarker=after) for after in (9, 50, 5000))),
        complete("k", [100]),
    )


def _upload_listings() -> Iterator[Program]:
    yield Program(
        (
            _all(*map(start, _TREE)),
            *(start("a0"), start("a0"), put("object")),
            _all(*_listings("ListMultipartUploads", "KeyMarker")),
            *(on_upload("AbortMultipartUpload", "a0"), part("e", 1), complete("e")),
            step("ListMultipartUploads"),
        ),
        later=(step("ListMultipartUploads"),),
    )


def _part_copies() -> Iterator[Program]:
    yield _life_cycle("part copy")
    size = 5 * MIB + 1000
    spans = (f"bytes=7-{5 * MIB + 6}", f"bytes={5 * MIB}-{size - 1}", f"bytes={size}-{size + 9}")
    yield _program(
        *(put("a b+ü", size), start("k")),
        *(copy_part("k", n + 1, "a b+ü", CopySourceRange=spans[n]) for n in range(2)),
        *(complete("k"), start("tail"), copy_part("tail", 1, "k", CopySourceRange=spans[1])),
        *(complete("tail"), put("a b+ü"), get("k"), get("tail"), start("bad")),
        copy_part("bad", 1, "k", CopySourceRange=spans[2]),
    )
    copies = [copy_part("k", number, "source") for number in range(1, 5)]
    yield _program(
        *(put("source", 5 * MIB + 1), start("k"), _all(*copies), part("k", 5, 0), complete("k")),
        _also(*_across("k", 15 * MIB + 3, 16 * MIB), get("k", PartNumber=part_number("k", 4))),
    )
    choices = conditions("k", "CopySource")[:8]
    yield _program(
        *(put("k"), head("k"), start("u"), copy_part("u", 1, "missing")),
        _also(*(copy_part("u", n + 1, "k", None, **choice) for n, choice in enumerate(choices))),
    )


def _tags() -> Iterator[Program]:
    def tags(key: str) -> Step:
        return step("GetObjectTagging", key)

    ten = [(f"key {number}", f"Value-{number}") for number in range(10)]
    refused = (
        [*ten, ("eleven", "x")],
        [("a", "1"), ("a", "2")],
        [("k" * 129, "v")],
        [("k", "v" * 257)],
    )
    yield _program(
        *(put("k", **PROPERTIES), head("k"), tags("k"), set_tags("k", ten), tags("k"), get("k")),
        set_tags("k", [("größe", "a+b=c/d"), ("empty", ""), ("A", "1"), ("a", "v" * 256)]),
        *(action for one in refused for action in (tags("k"), set_tags("k", one))),
        *(Audit(), step("DeleteObjectTagging", "k"), tags("missing"), set_tags("missing", ten)),
        *(put("new", Tagging=TAGS), put("new"), put("again", Tagging=TAGS), delete("again")),
        *(put("again"), put("many", Tagging="&".join(f"k{n}=v" for n in range(11)))),
        later=(set_tags("k", ten), Audit()),
    )
    writes = (one for name in WRITERS for one in WRITERS[name](name, 10, Tagging=TAGS))
    yield _program(put("k"), tags("k"), *incidental(writes))
    yield _program(
        *(put("k", Tagging=TAGS), tags("k")),
        _also(
            copy("metadata", "k", MetadataDirective="REPLACE"),
            copy("tags", "k", TaggingDirective="REPLACE", Tagging="new=1"),
            copy("none", "k", TaggingDirective="REPLACE"),
            copy("same", "k"),
        ),
        set_tags("same", ten),
    )


def _attributes() -> Iterator[Program]:
    yield _program(put("k"), put("empty", 0), _all(*map(attributes, ("k", "empty", "missing"))))
    yield _program(put("k"), _also(*(get("k", PartNumber=number) for number in (1, 2))))


def _batch_deletes() -> Iterator[Program]:
    yield _program(
        _all(*map(put, ("a", "a1", "b", "c", "d", "dir/1", "dir/2", "x&y<z>"))),
        *(delete_many(["a", "missing", "dir", "dir/1", "x&y<z>"]), Audit()),
        *(delete_many(["b", "c"], is_quiet=True), delete_many(["d"]), put("a")),
    )


def _conditional_writes(write: Callable[..., Sequence[Step]], name: str) -> list[Action]:
    """Try a condition on a missing, an existing, a changed and a deleted object."""
    if name == "IfNoneMatch":
        return [
            *(*write("k", IfNoneMatch="*"), *write("k", IfNoneMatch="*"), get("k"), delete("k")),
            *(*write("k", IfNoneMatch="*"), put("empty", 0), *write("empty", IfNoneMatch="*")),
        ]
    return [
        *(put("k"), *write("k", IfMatch=WRONG_ETAG), get("k"), *write("k", IfMatch=etag("k"))),
        *write("k", IfMatch=former_etag("k")),
        *(put("other"), *write("k", IfMatch=etag("other")), get("k")),
        *incidental(WRITERS["header part"]("k", 10)),
        *(*write("k", IfMatch=etag("k")), *write("missing", IfMatch=WRONG_ETAG)),
        *(delete("other"), *write("other", IfMatch=former_etag("other"))),
    ]


def _conditional_put(key: str, **condition: Any) -> list[Step]:
    return [put(key, **condition)]


def _conditional_completion(key: str, **condition: Any) -> list[Step]:
    return [start(key), part(key, 1), complete(key, **condition)]


def _conditional_copy(key: str, **condition: Any) -> list[Step]:
    return [put("source"), copy(key, "source", **condition)]


def _conditional_puts(name: str) -> Iterator[Program]:
    yield _program(*_conditional_writes(_conditional_put, name))
    condition: dict[str, Any] = {name: "*" if name == "IfNoneMatch" else WRONG_ETAG}
    others = [put("k", via=via, **condition) for via in ("presigned", "streamed", "trailer")]
    yield _program(
        put("k"), *incidental(others), put("k", MIB + 1, **condition), put("k", 0, **condition)
    )


def _conditional_uploads() -> Iterator[Program]:
    for name in ("IfNoneMatch", "IfMatch"):
        yield _program(*_conditional_writes(_conditional_completion, name))
    # The condition is evaluated at completion, when another upload has created the object.
    yield _program(
        *(start("k"), start("k"), part("k", 1, upload=0), part("k", 1)),
        *(complete("k", upload=0, IfNoneMatch="*"), complete("k", IfNoneMatch="*")),
    )


def _conditional_copies() -> Iterator[Program]:
    for name in ("IfNoneMatch", "IfMatch"):
        yield _program(*_conditional_writes(_conditional_copy, name))


def _conditional_deletes() -> Iterator[Program]:
    yield _program(
        put("k"),
        delete("k", IfMatch=WRONG_ETAG),
        put("k"),
        delete("k", IfMatch=former_etag("k")),
        get("k"),
        delete("k", IfMatch=etag("k")),
    )


def _versioning() -> Iterator[Program]:
    def versioned(*actions: Action) -> Program:
        return _program(*actions, needs=Needs.VERSIONED)

    def old(index: int) -> dict[str, Any]:
        return {"VersionId": version_id("k", index)}

    def look() -> Together:
        listings = (step(one) for one in (*_LISTINGS, "ListObjectVersions"))
        return _all(get("k"), head("k"), *listings)

    for writer in ("header", "streamed", "presigned", "form", "header part", "copy", "part copy"):
        yield _life_cycle(writer, Needs.VERSIONED)
    three = (put("k", 70_000, **PROPERTIES), put("k", 200), put("k", 300, **OTHER_PROPERTIES))
    gone = {"VersionId": removed_version_id("k")}
    yield versioned(
        *(*three, delete("k"), look(), _all(get("k", **old(-1)), head("k", **old(-1))), Audit()),
        *incidental([copy("copy", "k"), copy("copy", "k", -1)]),
        *(delete("k", **old(-1)), look()),
        *(delete("k", **old(1)), look(), get("k", **gone), head("k", **gone), delete("k", **gone)),
        *(delete("k", **old(-1)), look(), delete("k", **old(-1)), look()),
    )
    yield versioned(put("k"), delete("k"), delete("k"), delete("never"), put("k"), look())
    yield versioned(
        *(*three, put("other"), get("other", **old(0)), get("k", VersionId="null")),
        _also(
            *(head("k", **old(0)), attributes("k", **old(0)), get("k", via="presigned", **old(0))),
            *(get("k", Range=span, **old(0)) for span in ranges(70_000)),
            *(get("k", IfMatch=etag("k", index), **old(0)) for index in (0, -1)),
            *(get("k", IfNoneMatch=etag("k", 0)), copy("copy", "k", 0)),
        ),
        *incidental([start("parts"), copy_part("parts", 1, "k", 0), complete("parts")]),
        *incidental([copy("k", "k", 0), copy("k", "k", MetadataDirective="REPLACE")]),
        *incidental([put("k", IfMatch=etag("k", 1)), set_tags("k", [("old", "1")], **old(0))]),
        *incidental([set_tags("k", [("new", "1")]), set_tags("k", [("a", "b")], **old(1))]),
        *incidental([step("DeleteObjectTagging", "k", **old(1)), step("GetObjectTagging", "k")]),
    )
    yield versioned(
        *(*three, put("a"), put("b"), put("b")),
        *incidental([delete_many(["k", "a"])]),
        Audit(),
        *incidental([delete_many([named("k", -1), named("k", 0), named("b", -1)])]),
        *incidental([delete_many(["b"], is_quiet=True), step("ListObjectVersions")]),
    )
    yield versioned(
        _all(*map(put, _TREE)),
        *(put("a0") for _ in range(11)),
        *(delete("b/1"), put("b/1"), delete("c/1"), delete("e"), put("a+ü"), put("a+ü")),
        _all(*_listings("ListObjectVersions", "KeyMarker")),
        _all(*(step(one, Delimiter="/", MaxKeys=2) for one in _LISTINGS)),
        step("ListObjectVersions", Prefix="a0", MaxKeys=2, paging="first"),
        *(delete("a0", VersionId=version_id("a0")) for _ in range(2)),
        step("ListObjectVersions", Prefix="a0", MaxKeys=2, paging="rest"),
    )
    folders = ("marked/k", "marked/deep/k", "purged/k", "restored/k", "mixed/1", "mixed/2")
    yield versioned(
        _all(*map(put, folders)),
        _all(*map(delete, folders[:-1])),
        *(delete(key, VersionId=version_id(key)) for key in ("restored/k", "purged/k", "purged/k")),
        _all(*(step(one, Delimiter="/") for one in (*_LISTINGS, "ListObjectVersions"))),
        _all(*(step(one, Prefix="marked/", Delimiter="/") for one in _LISTINGS)),
    )
    for name in ("IfNoneMatch", "IfMatch"):
        actions = _conditional_writes(_conditional_completion, name)
        yield versioned(*incidental(one for one in actions if isinstance(one, Step)))
    yield versioned(_literal("k", b"same"), _literal("k", b"same"), delete("k", **old(0)))
    # Either write may become the current version, but both must be kept.
    yield versioned(*incidental([start("k"), part("k", 1), put("k"), complete("k")]), look())
    for name in ("IfNoneMatch", "IfMatch"):
        actions = _conditional_writes(_conditional_put, name)
        yield versioned(*incidental(one for one in actions if isinstance(one, Step)))
    yield _with_bad_credentials(_requests(flaw="wrong-secret")[-3:], Needs.VERSIONED)
    for seed in range(4):
        yield replace(random_program(100 + seed, 30), needs=Needs.VERSIONED)


def _set_versioning(status: str, **how: Any) -> Step:
    return step("PutBucketVersioning", VersioningConfiguration={"Status": status}, **how)


def _suspended_versioning() -> Iterator[Program]:
    status = step("GetBucketVersioning")
    yield _program(
        *(status, put("k"), put("old"), put("null"), step("ListObjectVersions")),
        *(_set_versioning("Enabled"), status, put("k"), put("new"), delete("old"), Audit()),
        *(_set_versioning("Suspended"), status, put("k"), put("k"), put("new"), Audit()),
        *incidental([copy("old", "k"), *WRITERS["header part"]("new", 10)]),
        *(delete("k"), delete("null", VersionId="null"), Audit(), put("k"), delete("new")),
        *(_set_versioning("Enabled"), put("k"), step("ListObjectVersions", MaxKeys=1)),
        delete("k", VersionId="null"),
        needs=Needs.EXCLUSIVE,
    )


def _buckets() -> Iterator[Program]:
    def location(scope: Any) -> object:
        return bucket_location(scope.region).get("CreateBucketConfiguration")

    create = step("CreateBucket", CreateBucketConfiguration=Symbol(location))
    reads = (step("HeadBucket"), step("ListBuckets"))
    # Amazon redirects an anonymous ListBuckets request to its website.
    refused = [
        replace(request, flaw=flaw)
        for flaw in _BAD_CREDENTIALS
        for request in (*reads, step("GetBucketVersioning"), _set_versioning("Enabled"), create)
        if (request.operation, flaw) != ("ListBuckets", "anonymous")
    ]
    keys = ("k", "dir/k", "z")
    yield Program(
        (
            *(step("DeleteBucket", flaw=flaw) for flaw in _BAD_CREDENTIALS),
            _all(*map(put, keys)),
            *incidental(refused),
            *(_all(*reads), create),
            *(step("DeleteBucket"), step("ListObjectsV2", Delimiter="/"), Audit()),
            *(_all(*map(delete, keys)), step("DeleteBucket")),
        ),
        Needs.EXCLUSIVE,
        later=(_all(*reads, get("k"), *map(step, _LISTINGS)), delete("k"), start("k"), put("k")),
    )
    yield _program(
        *incidental([_set_versioning("Enabled")]),
        *(put("k"), delete("k"), *incidental([step("GetBucketVersioning")])),
        *(step("DeleteBucket"), Audit()),
        needs=Needs.EXCLUSIVE,
        later=(),
    )


def _random_sequences() -> Iterator[Program]:
    return (random_program(seed, 30) for seed in range(6))


FEATURES = (
    Feature("Write and read", _write_and_read, is_essential=True),
    Feature("Overwrite and delete", _overwrite_and_delete, is_essential=True),
    Feature("Listing", _listing, is_essential=True),
    Feature("Large listings", _large_listings, is_essential=True),
    Feature("Large objects", _large_objects, is_essential=True),
    Feature("Authentication", _authentication, is_essential=True),
    Feature("Presigned URLs", _presigned_urls),
    Feature("Streamed uploads", _streamed_uploads),
    Feature("Form uploads", _form_uploads),
    Feature("Unusual keys", _unusual_keys),
    Feature("Upload checksums", _upload_checksums),
    Feature("Additional checksums", _additional_checksums),
    Feature("Range reads", _range_reads),
    Feature("Conditional reads", _conditional_reads),
    Feature("Object attributes", _attributes),
    Feature("Copy", _copy),
    Feature("Multipart uploads", _multipart_uploads),
    Feature("Upload listings", _upload_listings),
    Feature("Part copies", _part_copies),
    Feature("Batch deletes", _batch_deletes),
    Feature("Tags", _tags),
    Feature("Versioning", _versioning),
    Feature("Suspended versioning", _suspended_versioning),
    Feature("Buckets", _buckets),
    Feature("Random sequences", _random_sequences),
    Feature("If-None-Match", lambda: _conditional_puts("IfNoneMatch"), is_conditional_write=True),
    Feature("If-Match", lambda: _conditional_puts("IfMatch"), is_conditional_write=True),
    Feature("Conditional multipart uploads", _conditional_uploads, is_conditional_write=True),
    Feature("Conditional copies", _conditional_copies, is_conditional_write=True),
    Feature("Conditional deletes", _conditional_deletes, is_conditional_write=True),
)
