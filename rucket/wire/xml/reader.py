"""Reads the request documents, hardened.

A body is untrusted: its size, depth and number of elements are bounded; a DTD is refused, and with
it every entity but the five of XML itself; a declared encoding counts only where it isn't UTF-8.
Names count without their namespace, since clients leave it out or use an old one. Elements we don't
know are skipped, as S3 does; everything else unexpected is ``MalformedXML``. Source: S3 API
Reference, "DeleteObjects", "CompleteMultipartUpload", "CreateBucket", "PutBucketEncryption".
"""

from __future__ import annotations

import re
from contextlib import suppress
from dataclasses import dataclass, field
from typing import NoReturn
from xml.parsers import expat

from rucket.model.checksums import ChecksumAlgorithm
from rucket.model.errors import MalformedXML, MaxMessageLengthExceeded
from rucket.wire.http.headers import parse_number
from rucket.wire.http.timestamps import parse_http_date

DELETE_SIZE_BYTES_MAX = 8 * 1024 * 1024
COMPLETE_SIZE_BYTES_MAX = 8 * 1024 * 1024
CREATE_BUCKET_SIZE_BYTES_MAX = 64 * 1024
BUCKET_ENCRYPTION_SIZE_BYTES_MAX = 64 * 1024
DELETE_OBJECTS_MAX = 1000
PARTS_MAX = 10_000
_DEPTH_MAX = 16
_ELEMENTS_MAX = 100_000
_NAMESPACE_SEPARATOR = " "
_DEFAULT_ENCRYPTION = "ApplyServerSideEncryptionByDefault"
_DECLARED_ENCODING = re.compile(
    rb"""<\?xml\s[^>]{1,64}?\sencoding\s{0,8}=\s{0,8}["']([A-Za-z0-9-]{1,16})["']"""
)
_ENCODINGS = frozenset({b"iso-8859-1", b"iso-8859-15", b"windows-1252"})
"""Encodings that editors save in, a byte for each character; a declaration loads no other codec."""

_CHARACTER_SIZE_BYTES_MAX = 3  # of theirs in UTF-8

_CONTROL_CHARACTER = re.compile(
    rb"[\x01-\x08\x0b\x0c\x0e-\x1f]"
    rb"|&#(?:x0*([1-8bcefBCEF]|1[0-9a-fA-F])|0*([1-8]|1[124-9]|2[0-9]|3[01]));"
)
_FIRST_STAND_IN = 0xFDD0  # of 32
_CHARACTERS = {_FIRST_STAND_IN + code: code for code in range(32)}
_STAND_INS = frozenset(map(chr, _CHARACTERS))
_CHECKSUM = "Checksum"
_CHECKSUM_ELEMENTS = {f"{_CHECKSUM}{algorithm.value}": algorithm for algorithm in ChecksumAlgorithm}


@dataclass(frozen=True, slots=True)
class ObjectToDelete:
    """An object of a DeleteObjects request, and the conditions on deleting it.

    Args:
        key: as given, not checked for its length.
        version_id: None for the current version.
        etag: without quotes.
        size_bytes: delete only an object of this size.
        last_modified_ms: delete only an object of this time.
    """

    key: str
    version_id: str | None = None
    etag: str | None = None
    size_bytes: int | None = None
    last_modified_ms: int | None = None


@dataclass(frozen=True, slots=True)
class Delete:
    """A DeleteObjects request: 1 to 1,000 objects."""

    objects: tuple[ObjectToDelete, ...]
    is_quiet: bool = False


@dataclass(frozen=True, slots=True)
class CompletedPart:
    """A part of a CompleteMultipartUpload request; the ETag without quotes, checksums as sent."""

    part_number: int
    etag: str
    checksums: tuple[tuple[ChecksumAlgorithm, str], ...] = ()


@dataclass(frozen=True, slots=True)
class CompleteMultipartUpload:
    """A CompleteMultipartUpload request: 1 to 10,000 parts in the client's order."""

    parts: tuple[CompletedPart, ...]


@dataclass(frozen=True, slots=True)
class CreateBucketConfiguration:
    """A CreateBucket request; None stands for no constraint. Tags as given, not checked."""

    location_constraint: str | None = None
    tags: tuple[tuple[str, str], ...] = ()


@dataclass(frozen=True, slots=True)
class ServerSideEncryptionConfiguration:
    """A PutBucketEncryption request: its one rule.

    Attributes:
        algorithm: as given; not checked. Empty where the rule has none.
        kms_key_id: None if there is none.
        blocked: kinds of encryption that the bucket refuses; as given.
    """

    algorithm: str
    kms_key_id: str | None = None
    is_bucket_key_enabled: bool = False
    blocked: tuple[str, ...] = ()


def read_delete(body: bytes) -> Delete:
    """Read a DeleteObjects request.

    Raises:
        MalformedXML: it isn't one, or has no object, or more than 1,000.
        MaxMessageLengthExceeded: it is longer than ``DELETE_SIZE_BYTES_MAX``.
    """
    try:
        root = parse_document(body, "Delete", DELETE_SIZE_BYTES_MAX)
    except MalformedXML:
        root = _parse_with_control_characters(body)
    objects = root.children_named("Object")
    if not 1 <= len(objects) <= DELETE_OBJECTS_MAX:
        raise MalformedXML
    quiet = root.optional_text("Quiet")
    return Delete(
        tuple(_object_to_delete(element) for element in objects),
        is_quiet=quiet is not None and _boolean(quiet),
    )


def read_complete_multipart_upload(body: bytes) -> CompleteMultipartUpload:
    """Read a CompleteMultipartUpload request.

    Raises:
        MalformedXML: it isn't one, or has no part, or more than 10,000.
        MaxMessageLengthExceeded: it is longer than ``COMPLETE_SIZE_BYTES_MAX``.
    """
    root = parse_document(body, "CompleteMultipartUpload", COMPLETE_SIZE_BYTES_MAX)
    parts = root.children_named("Part")
    if not 1 <= len(parts) <= PARTS_MAX:
        raise MalformedXML
    return CompleteMultipartUpload(tuple(_completed_part(element) for element in parts))


def read_create_bucket_configuration(body: bytes) -> CreateBucketConfiguration:
    """Read the body of a CreateBucket request, which may be empty.

    Raises:
        MalformedXML: it isn't one.
        MaxMessageLengthExceeded: it is longer than ``CREATE_BUCKET_SIZE_BYTES_MAX``.
    """
    if not body.strip():
        return CreateBucketConfiguration()
    root = parse_document(body, "CreateBucketConfiguration", CREATE_BUCKET_SIZE_BYTES_MAX)
    location = root.optional_text("LocationConstraint")
    tags = [tag for element in root.children_named("Tags") for tag in element.children_named("Tag")]
    return CreateBucketConfiguration(
        None if location is None else location.strip() or None,
        tuple((tag.required_text("Key"), tag.optional_text("Value") or "") for tag in tags),
    )


def read_server_side_encryption_configuration(body: bytes) -> ServerSideEncryptionConfiguration:
    """Read a PutBucketEncryption request.

    Raises:
        MalformedXML: it isn't one, or hasn't exactly one rule that names an algorithm, or blocked
            kinds.
        MaxMessageLengthExceeded: it is longer than ``BUCKET_ENCRYPTION_SIZE_BYTES_MAX``.
    """
    root = parse_document(
        body, "ServerSideEncryptionConfiguration", BUCKET_ENCRYPTION_SIZE_BYTES_MAX
    )
    rule = root.only_child("Rule")
    is_bucket_key_enabled = rule.optional_text("BucketKeyEnabled")
    blocked = tuple(
        kind.text.strip()
        for element in rule.children_named("BlockedEncryptionTypes")
        for kind in element.children_named("EncryptionType")
    )
    algorithm, kms_key_id = "", None
    if not blocked or rule.children_named(_DEFAULT_ENCRYPTION):
        default = rule.only_child(_DEFAULT_ENCRYPTION)
        algorithm = default.required_text("SSEAlgorithm")
        kms_key_id = default.optional_text("KMSMasterKeyID") or None
    return ServerSideEncryptionConfiguration(
        algorithm,
        kms_key_id,
        is_bucket_key_enabled is not None and _boolean(is_bucket_key_enabled),
        blocked,
    )


@dataclass(slots=True)
class Element:
    """An element while and after it is read; either text or children mean something."""

    name: str
    text: str = ""
    children: list[Element] = field(default_factory=list)

    def children_named(self, name: str) -> list[Element]:
        """The children of that name, in order; text beside them isn't expected."""
        if self.text.strip():
            raise MalformedXML
        return [child for child in self.children if child.name == name]

    def only_child(self, name: str) -> Element:
        """The child of that name, of which there has to be one."""
        found = self.children_named(name)
        if len(found) != 1:
            raise MalformedXML
        return found[0]

    def optional_text(self, name: str) -> str | None:
        """The text of the one child of that name, None when there is none."""
        found = self.children_named(name)
        if not found:
            return None
        if len(found) > 1 or found[0].children:
            raise MalformedXML
        return found[0].text

    def required_text(self, name: str) -> str:
        """The text of the one child of that name, which can't be empty."""
        text = self.optional_text(name)
        if not text:
            raise MalformedXML
        return text


class _TreeBuilder:
    """Builds a tree of expat's events, within the limits."""

    def __init__(self) -> None:
        self.root: Element | None = None
        self._open: list[tuple[Element, list[str]]] = []  # elements and the pieces of their text
        self._element_count = 0

    def start(self, name: str, _attributes: dict[str, str]) -> None:
        self._element_count += 1
        if self._element_count > _ELEMENTS_MAX or len(self._open) >= _DEPTH_MAX:
            raise MalformedXML
        element = Element(name.rpartition(_NAMESPACE_SEPARATOR)[2])
        if self._open:
            self._open[-1][0].children.append(element)
        else:
            self.root = element
        self._open.append((element, []))

    def end(self, _name: str) -> None:
        element, pieces = self._open.pop()
        element.text = "".join(pieces)

    def text(self, data: str) -> None:
        self._open[-1][1].append(data)


def _refuse(*_declaration: object) -> NoReturn:
    raise MalformedXML


def parse_document(body: bytes, root_name: str, size_bytes_max: int) -> Element:
    """The outermost element of a document.

    Raises:
        MalformedXML: it isn't one with this root.
        MaxMessageLengthExceeded: it is longer than `size_bytes_max`.
    """
    if len(body) > size_bytes_max:
        raise MaxMessageLengthExceeded(MaxMessageLengthBytes=str(size_bytes_max))
    try:
        root = _parse(body)
    except expat.ExpatError as error:
        transcoded = _transcoded(body)
        if transcoded is None:
            raise MalformedXML from error
        return parse_document(transcoded, root_name, _CHARACTER_SIZE_BYTES_MAX * size_bytes_max)
    if root is None or root.name != root_name:
        raise MalformedXML
    return root


def _parse(body: bytes) -> Element | None:
    builder = _TreeBuilder()
    parser = expat.ParserCreate("utf-8", _NAMESPACE_SEPARATOR)
    parser.buffer_text = True
    parser.StartElementHandler = builder.start
    parser.EndElementHandler = builder.end
    parser.CharacterDataHandler = builder.text
    parser.StartDoctypeDeclHandler = _refuse
    parser.EntityDeclHandler = _refuse
    parser.ExternalEntityRefHandler = _refuse
    parser.Parse(body, True)  # noqa: FBT003 -- expat's signature
    return builder.root


def _transcoded(body: bytes) -> bytes | None:
    """A document in UTF-8 that was saved as something else, and says so; None for any other."""
    declared = _DECLARED_ENCODING.match(body)
    if declared is None or declared[1].lower() not in _ENCODINGS:
        return None
    with suppress(UnicodeDecodeError):
        body.decode()
        return None  # some clients declare another encoding than they send
    with suppress(UnicodeDecodeError):
        return body.decode(declared[1].decode()).encode()
    return None


def _parse_with_control_characters(body: bytes) -> Element:
    """A DeleteObjects request with characters in its keys that XML 1.0 can't hold. Many clients
    write them all the same, and couldn't empty a bucket that has such a key. Unicode has as many
    code points that are never characters: they stand in for them while expat reads.

    Raises:
        MalformedXML: there are none, or there are other errors.
    """
    body, count = _CONTROL_CHARACTER.subn(_stand_in, body)
    if not count or b"<!" in body:  # where a reference may be text
        raise MalformedXML
    root = parse_document(body, "Delete", DELETE_SIZE_BYTES_MAX)
    for element in root.children:
        for child in element.children:
            count -= sum(character in _STAND_INS for character in child.text)
            child.text = child.text.translate(_CHARACTERS)
    if count:  # the client's own are among them, or some weren't in keys
        raise MalformedXML
    return root


def _stand_in(match: re.Match[bytes]) -> bytes:
    code = int(match[1], 16) if match[1] else int(match[2] or match[0][0])
    return chr(_FIRST_STAND_IN + code).encode()


def _object_to_delete(element: Element) -> ObjectToDelete:
    etag = element.optional_text("ETag")
    size = element.optional_text("Size")
    last_modified = element.optional_text("LastModifiedTime")
    last_modified_ms = None
    if last_modified is not None:
        last_modified_ms = parse_http_date(last_modified.strip())
        if last_modified_ms is None:
            raise MalformedXML
    return ObjectToDelete(
        key=element.required_text("Key"),
        version_id=element.optional_text("VersionId") or None,
        etag=None if etag is None else _unquoted(etag),
        size_bytes=None if size is None else _number(size),
        last_modified_ms=last_modified_ms,
    )


def _completed_part(element: Element) -> CompletedPart:
    part_number = _number(element.required_text("PartNumber"))
    if not 1 <= part_number <= PARTS_MAX:
        raise MalformedXML
    return CompletedPart(
        part_number,
        _unquoted(element.required_text("ETag")),
        tuple(
            (_checksum_algorithm(child.name), child.text.strip())
            for child in element.children
            if child.text.strip() and child.name.startswith(_CHECKSUM)
        ),
    )


def _checksum_algorithm(element_name: str) -> ChecksumAlgorithm:
    algorithm = _CHECKSUM_ELEMENTS.get(element_name)
    if algorithm is None:
        raise MalformedXML
    return algorithm


def _unquoted(etag: str) -> str:
    return etag.strip().strip('"')


def _number(text: str) -> int:
    number = parse_number(text.strip())
    if number is None:
        raise MalformedXML
    return number


def _boolean(text: str) -> bool:
    word = text.strip().lower()
    if word not in {"true", "false"}:
        raise MalformedXML
    return word == "true"
