"""The import names everything that a copy cannot keep."""

import hashlib
from dataclasses import replace

import pytest

from rucket.cli.imports.output import print_reports
from rucket.importer.objects.report import Options
from rucket.importer.objects.target import TargetBucket
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.wire.app import make_app
from tests.unit.importer.objects.stores import error, xml
from tests.unit.in_process_client import Client
from tests.unit.service.encryption.keys import ring

_KMS = {"x-amz-server-side-encryption": "aws:kms"}
_RETENTION = {"Mode": "GOVERNANCE", "RetainUntilDate": "2100-01-01T00:00:00Z"}
_ANNOTATIONS = xml("ListObjectAnnotationsOutput", xml("AnnotationEntry", AnnotationName="a"))
_PUBLIC_ACL = xml(
    "AccessControlPolicy", xml("Owner", ID="me"), xml("Grantee", ID="me"), xml("Grantee", URI="all")
)


def _serve(source, **documents):
    """Responds to subresources with a document or an error."""

    def alter(_, query, __):
        for name in query.keys() & documents.keys():
            found = documents[name]
            return (200, {}, found.encode()) if isinstance(found, str) else found
        return None

    source.alter = alter


def _locks(retention=None, hold=None):
    return {
        "object-lock": xml("ObjectLockConfiguration", ObjectLockEnabled="Enabled"),
        "retention": xml("Retention", **_RETENTION | (retention or {})),
        "legal-hold": xml("LegalHold", **{"Status": "OFF"} | (hold or {})),
    }


_LOSSES = {
    "event hold": (_locks({"EventHold": "ON", "EventHoldDuration": "<Days>1</Days>"}), {}),
    "Custodian": (_locks({"Custodian": "x"}), {}),
    "Reason": (_locks(hold={"Reason": "x"}), {}),
    "Status": (_locks(hold={"Status": "PENDING"}), {}),
    "annotations": ({"annotation": _ANNOTATIONS}, {}),
    "x-goog-temporary-hold": ({}, {"headers": {"x-goog-temporary-hold": "true"}}),
    "x-amz-object-lock-mode": ({}, {"headers": {"x-amz-object-lock-mode": "COMPLIANCE"}}),
    "unencrypted": ({}, {"headers": {"x-amz-server-side-encryption": "AES256"}}),
    "SSE-KMS": ({}, {"headers": _KMS, "etag": "0" * 32}),
}


@pytest.mark.parametrize("name", _LOSSES)
async def test_a_serious_loss_stops_the_version_until_it_is_accepted(stores, name):
    documents, fields = _LOSSES[name]
    stores.source.put("key", **fields)
    _serve(stores.source, **documents)
    for options in ({"is_dry_run": True}, {"finishes": True}):
        report = await stores.run(**options)
        assert name in report.problems[0].reason
        assert (report.copied, report.finished) == (0, False)

    report = await stores.run(finishes=True, accepts_losses=True)
    assert (report.failed, report.finished) == (0, True)
    assert any(name.lower() in each.lower() for each in report.warnings)
    assert await stores.history() == stores.source.history()


async def test_the_advice_is_to_accept_a_loss_and_not_to_omit_the_version(stores, capsys):
    stores.source.put("key", **_LOSSES["SSE-KMS"][1])
    print_reports([await stores.run(finishes=True)], Options(finishes=True), 1)

    advice = capsys.readouterr().out
    assert ("--accept-losses" in advice, "--accept-missing" in advice) == (True, False)


@pytest.mark.parametrize("name", ["event hold", "annotations"])
async def test_the_last_pass_finds_a_loss_that_arose_after_the_copy(stores, name):
    stores.source.put("key")
    _serve(stores.source, **_locks())
    await stores.run()
    _serve(stores.source, **_locks() | _LOSSES[name][0])
    report = await stores.run(finishes=True, rechecks=True)

    assert name in report.problems[0].reason
    assert not report.finished


@pytest.mark.parametrize("status", ["ON", "OFF"])
async def test_only_an_active_event_hold_becomes_a_legal_hold(stores, status):
    stores.source.put("key")
    _serve(stores.source, **_locks({"EventHold": status, "EventHoldDuration": ""}))
    await stores.run(accepts_losses=status == "ON")

    assert (await stores.request("GET", "/key?legal-hold")).texts("Status") == [status]


@pytest.mark.parametrize("size_bytes", [5, 70])
async def test_a_kms_etag_gets_a_suffix_and_still_compares_as_equal(stores, size_bytes):
    stores.source.put("key", bytes(size_bytes), headers=_KMS, etag="0" * 32)
    await stores.run(accepts_losses=True)
    report = await stores.run(finishes=True)

    assert (report.unchanged, report.finished) == (1, True)
    assert (await stores.request("GET", "/key")).headers["etag"] == f'"{"0" * 32}-1"'


async def test_a_server_that_encrypts_everything_needs_no_consent(stores):
    gateway = replace(
        stores.rucket.node.gateway, encryption=ObjectEncryption(ring(), is_enabled=True)
    )
    stores.rucket.nobody = Client(make_app(gateway), None)
    stores.source.put("key", **_LOSSES["unencrypted"][1])

    for options in ({"is_dry_run": True}, {"finishes": True}):
        assert not (await stores.run(**options)).problems


async def test_a_kms_etag_is_kept_in_a_bucket_with_kms(stores, monkeypatch):
    async def has_setting(_, name, __):
        return name == "encryption"

    monkeypatch.setattr(TargetBucket, "has_setting", has_setting)
    etag = hashlib.md5(b"ciphertext").hexdigest()
    stores.source.put("key", headers=_KMS, etag=etag)
    await stores.run()

    assert (await stores.request("GET", "/key")).headers["etag"] == f'"{etag}"'


@pytest.mark.parametrize("response", [None, error(501, "NotImplemented"), error(400, "Invalid")])
async def test_a_source_without_annotations_gets_one_request_for_them(stores, response):
    for key in "abc":
        stores.source.put(key)
    _serve(stores.source, annotation=response)
    report = await stores.run(concurrency=1)

    assert sum("annotation" in query for _, query in stores.source.requests) == 1
    assert not any("Annotations" in each for each in report.warnings)


async def test_minor_and_uncertain_losses_are_warnings(stores):
    for key in "ab":
        stores.source.put(key, headers={"x-amz-novelty": "1", "x-amz-meta-legal-hold": "1"})
    _serve(stores.source, acl=_PUBLIC_ACL, annotation=error(403, "AccessDenied"))
    report = await stores.run(is_dry_run=True)

    assert report.failed == 0
    for subject in ("x-amz-novelty", "Object ACLs that grant", "s3:ListObjectAnnotations"):
        assert [count for text, count in report.warnings.items() if subject in text] == [2]


async def test_a_dry_run_names_the_bucket_settings_that_rucket_lacks(stores):
    tagging = xml("Tagging", xml("TagSet", xml("Tag", Key="a", Value="b")))
    _serve(
        stores.source,
        tagging=tagging,
        cors=xml("CORSConfiguration", xml("CORSRule")),
        requestPayment=xml("RequestPaymentConfiguration", Payer="Requester"),
        logging=xml("BucketLoggingStatus", "<!--<TargetBucket>example</TargetBucket>-->"),
        acl=xml("AccessControlPolicy", xml("Grantee", ID="key")),
        policy=error(403, "AccessDenied"),
    )

    async def named():
        warnings = (await stores.run(is_dry_run=True)).warnings
        return [each.rpartition(": ")[2] for each in warnings if "hese " in each]

    assert await named() == ["CORS rules, tags", "Requester Pays", "policy"]
    await stores.request("PUT", "")
    assert (await stores.request("PUT", "?tagging", tagging.encode())).status < 300
    assert (await named())[0] == "CORS rules"
