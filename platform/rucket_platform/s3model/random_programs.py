"""Generates a program from a seed. It uses few keys, so that its requests interact."""

from __future__ import annotations

import random
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket_platform.s3model import guards, ways
from rucket_platform.s3model.model.content import ALGORITHMS
from rucket_platform.s3model.model.policies import NOWHERE
from rucket_platform.s3model.model.settings import BLOCKS
from rucket_platform.s3model.steps import (
    WRONG_ETAG,
    Audit,
    Needs,
    Program,
    Step,
    digest,
    etag,
    former_etag,
    incidental,
    named,
    optional,
    part_number,
    probe,
    removed_version_id,
    step,
    version_id,
)
from rucket_platform.s3model.ways import KIB, MIB

if TYPE_CHECKING:
    from collections.abc import Callable

_KEYS = ("a", "a b+c%20", "a.b", "dir/1", "dir/2", "dir/sub/ü", "dir0", "z--y")
_SIZES = (0, 1, 100, 4 * KIB, 16 * KIB, 64 * KIB, 128 * KIB)
_LARGE_SIZES = (256 * KIB, MIB, 2 * MIB, 4 * MIB, 5 * MIB, 8 * MIB)
_CREATIONS = ("PutObject", "CopyObject", "CreateMultipartUpload")
_FLAWS = ("wrong-secret", "anonymous", "unknown-key", "expired", "other-key")


def random_program(
    seed: int, length: int, needs: Needs = Needs.ANY, *, has_large_objects: bool = False
) -> Program:
    """Return about `length` actions. In a bucket of its own, versioning changes too."""
    generator = _Generator(seed, has_large_objects=has_large_objects)
    kinds = {
        generator.write: 6,
        generator.conditional_write: 1,
        generator.copy: 2,
        generator.upload: 3,
        generator.delete: 3,
        generator.tag: 1,
        generator.read: 7,
        generator.listing: 3,
        generator.versioning: int(needs is Needs.EXCLUSIVE),
    }
    steps = generator.write()
    for kind in generator.random.choices(list(kinds), list(kinds.values()), k=length):
        steps += map(generator.sign, kind())
    return Program((*incidental(steps), Audit()), needs)


def random_protected_program(seed: int, length: int) -> Program:
    """Return about `length` actions in a bucket whose protections of one kind keep changing."""
    generator = _ProtectionGenerator(seed)
    needs, steps, protect, vary = generator.random.choice(
        (
            (Needs.LOCKED, guards.lock_probes(), generator.lock, generator.with_lock),
            (Needs.PROTECTED, generator.access_probes(), generator.access, generator.with_caller),
            (Needs.PROTECTED, generator.key_probes(), generator.encrypt, generator.with_keys),
        )
    )
    kinds: dict[Callable[[], list[Step]], int] = {
        protect: 5,
        generator.write: 5,
        generator.copy: 2,
        generator.upload: 2,
        generator.delete: 4,
        generator.tag: 1,
        generator.read: 6,
        generator.listing: 1,
    }
    for kind in generator.random.choices(list(kinds), list(kinds.values()), k=length):
        steps += incidental(map(vary, kind()))
    return Program((*steps, Audit()), needs, later=())


class _Generator:
    def __init__(self, seed: int, *, has_large_objects: bool) -> None:
        self.random = random.Random(seed)
        self._keys = self.random.sample(_KEYS, self.random.randint(2, 4))
        self._has_large_objects = has_large_objects

    def _chance(self, share: float) -> bool:
        return self.random.random() < share

    def _some(self, share: float, **options: Any) -> dict[str, Any]:
        return {name: value for name, value in options.items() if self._chance(share)}

    def _key(self) -> str:
        return self.random.choice(self._keys)

    def _size(self) -> int:
        sizes = _LARGE_SIZES if self._has_large_objects and self._chance(0.1) else _SIZES
        return max(0, self.random.choice(sizes) + self.random.choice((-1, 0, 0, 1, 777)))

    def _index(self) -> int | None:
        return self.random.choice((0, 1, -1, -2)) if self._chance(0.3) else None

    def _version(self, key: str) -> dict[str, Any]:
        if (index := self._index()) is not None:
            return {"VersionId": version_id(key, index)}
        return self._some(0.03, VersionId=removed_version_id(key))

    def _properties(self) -> dict[str, Any]:
        choices = self.random.choice((ways.PROPERTIES, ways.OTHER_PROPERTIES))
        return self._some(0.4, **choices, Tagging=ways.TAGS)

    def _condition(self, key: str) -> dict[str, Any]:
        etags = (etag(key), etag(key), etag(key, 0), former_etag(key), WRONG_ETAG)
        return {"IfNoneMatch": "*"} if self._chance(0.4) else {"IfMatch": self.random.choice(etags)}

    def sign(self, request: Step) -> Step:
        """Occasionally presign a request, or give it bad credentials."""
        if request.via == "header" and self._chance(0.08):
            request = replace(request, via="presigned")
        if request.via in {"header", "presigned"} and self._chance(0.06):
            request = replace(request, flaw=self.random.choice(_FLAWS))
        return request

    def write(self) -> list[Step]:
        """Write an object in any way."""
        if self._chance(0.25):
            algorithm = self.random.choice(("MD5", *ALGORITHMS))
            checksum = digest(algorithm, is_correct=self._chance(0.8))
            via = self.random.choice(("header", "unsigned-payload", "trailer", "signed-trailer"))
            return [ways.put(self._key(), self._size(), via=via, **checksum)]
        writer = self.random.choice(list(ways.WRITERS.values()))
        return writer(self._key(), self._size(), **self._properties())

    def conditional_write(self) -> list[Step]:
        """Write an object on a condition."""
        key = self._key()
        return [ways.put(key, self._size(), **self._condition(key))]

    def copy(self) -> list[Step]:
        """Copy any version, possibly onto itself."""
        key, source, index = self._key(), self._key(), self._index()
        options = self._some(0.4, MetadataDirective="REPLACE", TaggingDirective="REPLACE")
        if "MetadataDirective" in options:
            options |= self._some(0.5, **ways.OTHER_PROPERTIES)
        if index is None and self._chance(0.2):
            options |= self.random.choice(ways.conditions(source, "CopySource"))
        return [ways.copy(key, source, index, **options)]

    def upload(self) -> list[Step]:
        """Take a few steps in one of a key's uploads."""
        key, upload = self._key(), self.random.choice((-1, -1, -1, -2))
        number = self.random.choice((1, 1, 2, 3, 10))
        is_full = self._has_large_objects and self._chance(0.3)
        size = 5 * MIB + self.random.choice((0, 1, 4097)) if is_full else self._size()
        condition = self._condition(key) if self._chance(0.2) else {}
        choices = (
            ways.start(key, **self._properties()),
            ways.part(key, number, size, upload=upload),
            ways.part(key, number + 1, self._size(), upload=upload),
            ways.copy_part(key, number, self._key(), self._index(), upload=upload),
            ways.on_upload("ListParts", key, upload, **self._some(0.5, MaxParts=1)),
            ways.complete(key, self.random.choice((None, [number])), upload, **condition),
            ways.on_upload("AbortMultipartUpload", key, upload),
        )
        shares = (0.6, 0.7, 0.3, 0.2, 0.2, 0.5, 0.1)
        return [one for one, share in zip(choices, shares, strict=True) if self._chance(share)]

    def delete(self) -> list[Step]:
        """Delete keys or versions."""
        if self._chance(0.7):
            key = self._key()
            return [ways.delete(key, **self._version(key))]
        entries = [named(key, self._index()) for key in self.random.sample(self._keys, 2)]
        return [ways.delete_many(entries)]

    def tag(self) -> list[Step]:
        """Change or read the tags of any version."""
        key = self._key()
        version, tags = self._version(key), [("tag", f"{self.random.randrange(100)}")]
        others = [step(f"{verb}ObjectTagging", key, **version) for verb in ("Get", "Delete")]
        return [self.random.choice([ways.set_tags(key, tags, **version), *others])]

    def read(self) -> list[Step]:
        """Read any version in any way."""
        key = self._key()
        options = self._version(key)
        if self._chance(0.1):
            return [ways.attributes(key, **options)]
        if not options and self._chance(0.3):
            options = self.random.choice(ways.conditions(key))
        if self._chance(0.4):
            first, last = sorted((self._size(), self._size()))
            span = self.random.choice((f"{first}-{last}", f"{first}-", f"-{last}"))
            options["Range"] = f"bytes={span}"
        elif "VersionId" not in options and self._chance(0.15):
            options["PartNumber"] = part_number(key, self.random.choice((1, 1, 2)))
        elif not options and self._chance(0.2):
            key = self.random.choice([one for one in ways.similar_keys(key) if one[-1] != "/"])
        options |= self._some(0.05, **ways.OVERRIDES)
        read = self.random.choice((ways.get, ways.get, ways.head))
        return [read(key, **options, **self._some(0.3, ChecksumMode="ENABLED"))]

    def listing(self) -> list[Step]:
        """List all pages in any way."""
        operation, marker, limit = self.random.choice(
            (
                ("ListObjects", "Marker", "MaxKeys"),
                ("ListObjectsV2", "StartAfter", "MaxKeys"),
                ("ListObjectVersions", "KeyMarker", "MaxKeys"),
                ("ListMultipartUploads", "KeyMarker", "MaxUploads"),
            )
        )
        options = self._some(0.25, **{marker: self._key()})
        options |= self._some(0.6, **{limit: self.random.randint(1, 3)})
        options |= self._some(0.4, Prefix=self._key()[: self.random.randint(1, 5)])
        options |= self._some(0.4, Delimiter=self.random.choice(("/", "/", "/", ".", "--")))
        return [step(operation, **options)]

    def versioning(self) -> list[Step]:
        """Enable or suspend versioning."""
        status = {"Status": self.random.choice(("Enabled", "Suspended"))}
        return [step("PutBucketVersioning", VersioningConfiguration=status)]


class _ProtectionGenerator(_Generator):
    """Changes protections, and adds their parameters and callers to the ordinary requests."""

    def __init__(self, seed: int) -> None:
        super().__init__(seed, has_large_objects=False)

    def _mode(self) -> str:
        return self.random.choice(("GOVERNANCE", "COMPLIANCE"))

    def _acl(self) -> dict[str, Any]:
        canned = ({"ACL": name} for name in ("private", "public-read", "authenticated-read"))
        return self.random.choice((*canned, guards.grant("GrantReadACP")))

    def _with(self, request: Step, **options: Any) -> Step:
        return guards.sent([request], **options, **self._some(0.1, **guards.HOSTED))[0]

    def lock(self) -> list[Step]:
        """Change or read the lock of any version."""
        key = self._key()
        options = self._version(key)
        choices = (
            guards.retain(key, self._mode(), self.random.choice((6, 10)), **options),
            guards.shift(key, self._mode(), self.random.choice((-1, 0, 1))),
            step("PutObjectRetention", key, Retention={}, **options),
            guards.set_hold(key, self.random.choice(("ON", "OFF")), **options),
            step(self.random.choice(("GetObjectRetention", "GetObjectLegalHold")), key, **options),
            ways.delete(key, **guards.version(key, self.random.choice((0, -1)))),
        )
        return [self.random.choice(choices)]

    def with_lock(self, request: Step) -> Step:
        """Occasionally lock a new version, or bypass a retention."""
        options = {}
        if request.operation in _CREATIONS and request.via != "form":
            options = self._some(0.2, **guards.HOLD)
            options |= guards.retention(self._mode(), 10) if self._chance(0.5) else {}
        elif request.operation in {"DeleteObject", "DeleteObjects", "PutObjectRetention"}:
            options = self._some(0.4, **guards.BYPASS)
        has_digest = any(name.startswith(("Checksum", "ContentMD5")) for name in request.parameters)
        changed = self._with(request, **options)
        return changed if has_digest else guards.with_digests([changed])[0]

    def access_probes(self) -> list[Step]:
        """Require policies, ACLs and public access blocks."""
        blocks = probe([guards.set_blocks()])
        return [*guards.opening(), *guards.policy_probes(), *guards.acl_probes(), *blocks]

    def _statement(self) -> dict[str, Any]:
        actions = "GetObject GetObjectVersion Get* PutObject Put* DeleteObject Delete* *Tagging *"
        resources = ("*", "dir/*", "a*", "a", "dir?")
        conditions = (
            {"StringLike": {"aws:Referer": "https://a.*"}},
            {"Null": {"aws:Referer": "true"}},
            {"NotIpAddress": {"aws:SourceIp": NOWHERE}},
        )
        chosen = self.random.choice(actions.split()), self.random.choice(resources)
        chosen = ("GetObject", "!dir/*") if self._chance(0.1) else chosen
        return guards.statement(
            self.random.choice(("Allow", "Allow", "Deny")),
            *(("ListBucket", ".") if self._chance(0.2) else chosen),
            **self._some(0.3, Condition=self.random.choice(conditions)),
        )

    def access(self) -> list[Step]:
        """Change the policy, an ACL, the public access blocks or the ownership controls."""
        key = self._key()
        policy = guards.set_policy(*(self._statement() for _ in range(self.random.randint(1, 3))))
        choices = (
            *(policy, policy, step("DeleteBucketPolicy")),
            step("PutObjectAcl", key, **self._acl(), **self._version(key)),
            step("PutBucketAcl", **self._acl()),
            guards.set_blocks(*(name for name in BLOCKS if self._chance(0.25))),
            guards.set_ownership(self.random.choice(("ObjectWriter", "BucketOwnerEnforced"))),
        )
        return optional([self.random.choice(choices)])

    def with_caller(self, request: Step) -> Step:
        """Often send a request about objects anonymously, or give a new version an ACL."""
        if request.tolerance:
            return request
        options = self._some(0.3, Referer="https://a.example.com/")
        if request.operation in _CREATIONS and self._chance(0.3):
            options["ACL"] = "public-read"
        if request.via in {"header", "form"} and self._chance(0.5):
            options |= guards.ANONYMOUS
        return self._with(request, **options)

    def key_probes(self) -> list[Step]:
        """Require SSE-C."""
        return [*guards.opening(), *guards.customer_key_probes()]

    def encrypt(self) -> list[Step]:
        """Change the default encryption, or write an object."""
        if self._chance(0.8):
            return self.write()
        return optional([guards.set_encryption(BlockedEncryptionTypes=guards.NOTHING_BLOCKED)])

    def with_keys(self, request: Step) -> Step:
        """Usually send one of two SSE-C keys."""
        options: dict[str, Any] = {}
        accepts_key = {*_CREATIONS, "UploadPart", "UploadPartCopy", "GetObject", "HeadObject"}
        if request.operation in accepts_key and self._chance(0.7):
            options |= guards.customer_key(self.random.choice((1, 1, 1, 2)))
        if "CopySource" in request.parameters and self._chance(0.7):
            options |= guards.customer_key(self.random.choice((1, 1, 1, 2)), "CopySource")
        return self._with(request, **options)
