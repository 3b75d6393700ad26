"""Request documents. Source: S3 API Reference, "DeleteObjects", "CompleteMultipartUpload"."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING
from xml.sax.saxutils import escape

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.errors import MalformedXML, MaxMessageLengthExceeded, S3Error
from rucket.model.objects.checksums import ChecksumAlgorithm
from rucket.wire.xml.reader import (
    CREATE_BUCKET_SIZE_BYTES_MAX,
    CompletedPart,
    CompleteMultipartUpload,
    CreateBucketConfiguration,
    Delete,
    ObjectToDelete,
    ServerSideEncryptionConfiguration,
    read_complete_multipart_upload,
    read_create_bucket_configuration,
    read_delete,
    read_server_side_encryption_configuration,
)

if TYPE_CHECKING:
    from collections.abc import Callable

XMLNS = 'xmlns="http://s3.amazonaws.com/doc/2006-03-01/"'
READER_OF_ROOT: dict[str, Callable[[bytes], object]] = {
    "Delete": read_delete,
    "CompleteMultipartUpload": read_complete_multipart_upload,
    "CreateBucketConfiguration": read_create_bucket_configuration,
    "ServerSideEncryptionConfiguration": read_server_side_encryption_configuration,
}
# XML can't carry control characters, and reads CR as LF.
XML_TEXT = st.text(
    st.characters(
        codec="utf-8",
        exclude_categories=("Cs", "Cc"),
        exclude_characters="\ufffe\uffff",
        include_characters="\t\n",
    ),
    min_size=1,
    max_size=30,
)


def test_delete_is_read() -> None:
    """Keys, versions and conditions, in order."""
    body = f"""<?xml version="1.0" encoding="UTF-8"?>
    <Delete {XMLNS}>
      <Object><Key>a&amp;b</Key></Object>
      <Object>
        <Key> c </Key><VersionId>v1</VersionId><ETag>"e"</ETag><Size>12</Size>
        <LastModifiedTime>Fri, 24 May 2013 00:00:00 GMT</LastModifiedTime>
        <Unknown><Nested/></Unknown>
      </Object>
      <Quiet>true</Quiet>
    </Delete>"""

    assert read_delete(body.encode()) == Delete(
        (
            ObjectToDelete("a&b"),
            ObjectToDelete(" c ", "v1", "e", 12, 1_369_353_600_000),
        ),
        is_quiet=True,
    )


def test_complete_is_read() -> None:
    """Parts with and without quotes around the ETag, with the checksums they carry."""
    body = b"""<CompleteMultipartUpload>
      <Part><PartNumber>1</PartNumber><ETag>"e1"</ETag><ChecksumCRC32>AAAAAA==</ChecksumCRC32></Part>
      <Part><ETag>e2</ETag><PartNumber> 10000 </PartNumber></Part>
    </CompleteMultipartUpload>"""

    assert read_complete_multipart_upload(body) == CompleteMultipartUpload(
        (
            CompletedPart(1, "e1", ((ChecksumAlgorithm.CRC32, "AAAAAA=="),)),
            CompletedPart(10_000, "e2"),
        )
    )


def test_a_checksum_that_nobody_knows_is_refused() -> None:
    """Nothing could be compared with it."""
    body = b"""<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>e1</ETag>
      <ChecksumCRC7>AAAAAA==</ChecksumCRC7></Part></CompleteMultipartUpload>"""

    with pytest.raises(MalformedXML):
        read_complete_multipart_upload(body)


@pytest.mark.parametrize(
    ("body", "location"),
    [
        ("", None),
        (" \n", None),
        ("<CreateBucketConfiguration/>", None),
        (
            (
                f"<CreateBucketConfiguration {XMLNS}><LocationConstraint>eu-west-3"
                "</LocationConstraint></CreateBucketConfiguration>"
            ),
            "eu-west-3",
        ),
        (
            (
                f"<s3:CreateBucketConfiguration {XMLNS.replace('xmlns', 'xmlns:s3')}>"
                "<s3:LocationConstraint>EU</s3:LocationConstraint></s3:CreateBucketConfiguration>"
            ),
            "EU",
        ),
        (
            "<CreateBucketConfiguration><LocationConstraint/></CreateBucketConfiguration>",
            None,
        ),
    ],
    ids=["no_body", "blank", "empty", "location", "prefixed", "empty_location"],
)
def test_create_bucket_is_read(body: str, location: str | None) -> None:
    """With any namespace or none, and with no body at all."""
    assert read_create_bucket_configuration(body.encode()) == CreateBucketConfiguration(location)


@pytest.mark.parametrize(
    "body",
    [
        "",
        "not xml",
        "<Delete>",
        "<Delete/>",
        "<Remove><Object><Key>k</Key></Object></Remove>",
        "<Delete><Object/></Delete>",
        "<Delete><Object><Key/></Object></Delete>",
        "<Delete><Object><Key>a</Key><Key>b</Key></Object></Delete>",
        "<Delete><Object><Key>a<b/></Key></Object></Delete>",
        "<Delete><Object><Key>a</Key><Size>big</Size></Object></Delete>",
        "<Delete><Object><Key>a</Key><LastModifiedTime>?</LastModifiedTime></Object></Delete>",
        "<Delete><Object>text<Key>a</Key></Object></Delete>",
        "<Delete><Object><Key>a</Key></Object><Quiet>maybe</Quiet></Delete>",
        "<Delete><Object><Key>&#0;</Key></Object></Delete>",
        "<Delete><Object><Key>a</Key></Object></Delete>more",
        "<Delete>" + "<Object><Key>k</Key></Object>" * 1001 + "</Delete>",
    ],
    ids=[
        "no_body",
        "no_xml",
        "unclosed",
        "no_object",
        "another_root",
        "no_key",
        "empty_key",
        "two_keys",
        "element_in_a_key",
        "size_that_is_no_number",
        "time_that_is_none",
        "text_among_elements",
        "quiet_that_is_no_boolean",
        "character_that_xml_forbids",
        "text_after_the_root",
        "too_many_objects",
    ],
)
def test_malformed_delete_is_refused(body: str) -> None:
    """MalformedXML for whatever isn't a DeleteObjects request."""
    with pytest.raises(MalformedXML):
        read_delete(body.encode())


@pytest.mark.parametrize(
    "part",
    [
        "",
        "<PartNumber>1</PartNumber>",
        "<ETag>e</ETag>",
        "<PartNumber>0</PartNumber><ETag>e</ETag>",
        "<PartNumber>10001</PartNumber><ETag>e</ETag>",
        "<PartNumber>one</PartNumber><ETag>e</ETag>",
        "<PartNumber>-1</PartNumber><ETag>e</ETag>",
        "<PartNumber>" + "1" * 5000 + "</PartNumber><ETag>e</ETag>",
    ],
)
def test_malformed_part_is_refused(part: str) -> None:
    """A part has a number from 1 to 10,000 and an ETag."""
    body = f"<CompleteMultipartUpload><Part>{part}</Part></CompleteMultipartUpload>"

    with pytest.raises(MalformedXML):
        read_complete_multipart_upload(body.encode())


ALGORITHM = "<SSEAlgorithm>AES256</SSEAlgorithm>"
DEFAULT = f"<ApplyServerSideEncryptionByDefault>{ALGORITHM}</ApplyServerSideEncryptionByDefault>"


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        (DEFAULT, ("AES256", None, False)),
        (f"<BucketKeyEnabled>true</BucketKeyEnabled>{DEFAULT}", ("AES256", None, True)),
        (
            DEFAULT.replace(ALGORITHM, f"<KMSMasterKeyID>id</KMSMasterKeyID>{ALGORITHM}"),
            ("AES256", "id", False),
        ),
        (DEFAULT.replace(ALGORITHM, f"<KMSMasterKeyID/>{ALGORITHM}"), ("AES256", None, False)),
    ],
    ids=["algorithm", "bucket_key", "kms_key", "empty_kms_key"],
)
def test_bucket_encryption_is_read(rule: str, expected: tuple[str, str | None, bool]) -> None:
    """One rule; all but the algorithm may be missing."""
    root = "ServerSideEncryptionConfiguration"
    body = f"<{root} {XMLNS}><Rule>{rule}</Rule></{root}>"

    read = read_server_side_encryption_configuration(body.encode())

    assert read == ServerSideEncryptionConfiguration(*expected)


@pytest.mark.parametrize(
    "content",
    [
        "",
        "<Rule/>",
        f"<Rule>{DEFAULT}</Rule>" * 2,
        f"<Rule>{DEFAULT * 2}</Rule>",
        f"<Rule>{DEFAULT.replace(ALGORITHM, '')}</Rule>",
        f"<Rule>{DEFAULT.replace(ALGORITHM, ALGORITHM * 2)}</Rule>",
        f"<Rule>{DEFAULT}<BucketKeyEnabled>maybe</BucketKeyEnabled></Rule>",
    ],
    ids=[
        "no_rule",
        "empty_rule",
        "two_rules",
        "two_defaults",
        "no_algorithm",
        "two_algorithms",
        "bucket_key_that_is_no_boolean",
    ],
)
def test_malformed_bucket_encryption_is_refused(content: str) -> None:
    """A bucket has one rule, with one algorithm."""
    root = "ServerSideEncryptionConfiguration"

    with pytest.raises(MalformedXML):
        read_server_side_encryption_configuration(f"<{root}>{content}</{root}>".encode())


@pytest.mark.parametrize("count", [0, 10_001])
def test_number_of_parts_is_bounded(count: int) -> None:
    """1 to 10,000 parts."""
    part = "<Part><PartNumber>1</PartNumber><ETag>e</ETag></Part>"
    body = f"<CompleteMultipartUpload>{part * count}</CompleteMultipartUpload>"

    with pytest.raises(MalformedXML):
        read_complete_multipart_upload(body.encode())


@pytest.mark.parametrize(
    "prolog",
    [
        "<!DOCTYPE Delete>",
        '<!DOCTYPE Delete SYSTEM "file:///etc/passwd">',
        '<!DOCTYPE Delete [<!ENTITY k "key">]>',
        '<!DOCTYPE Delete [<!ENTITY k SYSTEM "file:///etc/passwd">]>',
        '<!DOCTYPE Delete [<!ENTITY % p SYSTEM "http://127.0.0.1/p"> %p;]>',
    ],
)
def test_dtd_is_refused(prolog: str) -> None:
    """No declaration, no entity, nothing external."""
    body = f"{prolog}<Delete><Object><Key>&k;</Key></Object></Delete>"

    with pytest.raises(MalformedXML):
        read_delete(body.encode())


@pytest.mark.thorough
@pytest.mark.parametrize("root", READER_OF_ROOT)
def test_depth_and_number_of_elements_are_bounded(root: str) -> None:
    """A small body can't become a large tree."""
    for content in ("<a>" * 100 + "</a>" * 100, "<a/>" * 100_001):
        with pytest.raises((MalformedXML, MaxMessageLengthExceeded)):
            READER_OF_ROOT[root](f"<{root}>{content}</{root}>".encode())


def test_size_is_bounded() -> None:
    """A longer body isn't even parsed."""
    with pytest.raises(MaxMessageLengthExceeded):
        read_create_bucket_configuration(b"x" * (CREATE_BUCKET_SIZE_BYTES_MAX + 1))


@pytest.mark.parametrize("encoding", ["iso-8859-1", "windows-1252", "us-ascii", "utf-16"])
def test_what_is_no_utf_8_is_read_as_it_declares(encoding: str) -> None:
    """As editors save it."""
    key = "cafe" if encoding == "us-ascii" else "café"
    declaration = f'<?xml version="1.0" encoding="{encoding}"?>'

    body = f"{declaration}<Delete><Object><Key>{key}</Key></Object></Delete>".encode(encoding)

    assert read_delete(body) == Delete((ObjectToDelete(key),))


@pytest.mark.parametrize("encoding", ["utf-8", "utf-7", "shift-jis", "no-such-encoding"])
def test_what_can_t_be_read_as_it_declares_is_malformed(encoding: str) -> None:
    """Nothing is guessed."""
    declaration = f'<?xml version="1.0" encoding="{encoding}"?>'.encode()

    with pytest.raises(MalformedXML):
        read_delete(declaration + b"<Delete><Object><Key>caf\xe9</Key></Object></Delete>")


@pytest.mark.parametrize("encoding", ["utf-16", "utf-7", "latin-1", "no-such-encoding"])
def test_declared_encoding_is_ignored(encoding: str) -> None:
    """A declaration can't change how bytes are read, nor load a codec."""
    declaration = f'<?xml version="1.0" encoding="{encoding}"?>'
    body = f"{declaration}<Delete><Object><Key>é</Key></Object></Delete>".encode()

    assert read_delete(body).objects[0].key == "é"


@given(st.lists(st.tuples(XML_TEXT, st.none() | XML_TEXT), min_size=1, max_size=5), st.booleans())
def test_any_objects_come_back(objects: list[tuple[str, str | None]], is_quiet: bool) -> None:  # noqa: FBT001
    """Whatever text a key or version is made of."""
    content = "".join(
        f"<Object><Key>{escape(key)}</Key>"
        + ("" if version_id is None else f"<VersionId>{escape(version_id)}</VersionId>")
        + "</Object>"
        for key, version_id in objects
    )
    body = f"<Delete>{content}<Quiet>{str(is_quiet).lower()}</Quiet></Delete>"

    assert read_delete(body.encode()) == Delete(
        tuple(ObjectToDelete(key, version_id) for key, version_id in objects), is_quiet
    )


@given(
    st.binary()
    | st.recursive(
        st.sampled_from(["", "1", "x", "<Key>k</Key>", "<ETag>e</ETag>", "<!--c-->", "<?p i?>"]),
        lambda inner: st.builds(
            lambda name, parts: f"<{name}>{''.join(parts)}</{name}>",
            st.sampled_from(
                ["Delete", "Object", "Key", "Quiet", "Part", "PartNumber", "ETag",
                 "CompleteMultipartUpload", "CreateBucketConfiguration", "LocationConstraint",
                 "ServerSideEncryptionConfiguration", "Rule", "SSEAlgorithm"]
            ),
            st.lists(inner, max_size=3),
        ),
    ).map(str.encode)
)  # fmt: skip
def test_arbitrary_bodies_only_raise_s3_errors(body: bytes) -> None:
    """Whatever arrives, the answer is an S3 error or a request."""
    for read in READER_OF_ROOT.values():
        with contextlib.suppress(S3Error):
            read(body)


@pytest.mark.parametrize(
    ("text", "key"),
    [
        (b"a\x01b", "a\x01b"),
        (b"&#x1;&#x1F;&#31;&amp;\x0b", "\x01\x1f\x1f&\x0b"),
        (b"\x01\xef\xb7\x91", None),
        (b"\x01&#xFDD1;", None),
        (b"<![CDATA[&#x1;]]>\x01", None),
        (b"\x01</Key><Key>", None),
    ],
)
def test_keys_with_control_characters_can_be_deleted(text: bytes, key: str | None) -> None:
    """XML can't hold them, and clients write them; what could mean another key is refused."""
    document = b"<Delete><Object><Key>" + text + b"</Key></Object></Delete>"

    if key is not None:
        assert [item.key for item in read_delete(document).objects] == [key]
        return
    with pytest.raises(MalformedXML):
        read_delete(document)
