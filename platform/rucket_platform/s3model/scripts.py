"""Writes a difference as a boto3 script that needs nothing from Rucket."""

from __future__ import annotations

import inspect
import re
import textwrap
from datetime import datetime, timedelta
from typing import TYPE_CHECKING, Any

from botocore import xform_name

from rucket_platform.clients import signing
from rucket_platform.s3model.model.content import Content
from rucket_platform.s3model.model.exchange import Exchange
from rucket_platform.s3model.model.rules import RULES
from rucket_platform.s3model.steps import Needs

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket_platform.s3model.execution import Finding
    from rucket_platform.s3model.model.exchange import Difference, Path
    from rucket_platform.s3model.steps import Pause

# The scripts send no `Expect` header. After a refusal, nginx would take the next request for the
# body that boto3 has withheld.
_START = """import datetime as dt, random, sys, time, uuid
import boto3, botocore.config, botocore.exceptions, botocore.handlers

session, BUCKET = boto3.Session(), f"s3-model-{uuid.uuid4().hex[:12]}"
STYLE = "path"
session.events.register_first("needs-retry.s3", lambda response, attempts, **_: 0.5 if response and
    (response[0].status_code == 429 or response[1].get("Error", {}).get("Code") == "SlowDown")
    and attempts < 30 else None)  # Wait while the store throttles.
session.events.unregister("before-call.s3", botocore.handlers.add_expect_header)


def client(style=STYLE, **options):
    return session.client("s3", endpoint_url=sys.argv[1], config=botocore.config.Config(
        s3={"addressing_style": style}, retries={"max_attempts": 0}, parameter_validation=False,
        request_checksum_calculation="when_required", **options))


def call(method, **parameters):
    try:
        return method(**parameters)
    except botocore.exceptions.ClientError as error:
        return error.response


def data(seed, size):
    generator = random.Random(seed)
    block = generator.randbytes(min(size, 2**18))
    tables = (bytes(generator.sample(range(256), 256)) for _ in range((size - 1) // 2**18))
    return b"".join([block, *map(block.translate, tables)])[:size]
"""
_SIGNED = '''def signed(way, flaw="", **extras):
    """Return a client that signs in a way that boto3 does not offer."""
    other, keys = client("path", signature_version=botocore.UNSIGNED), session.get_credentials()
    if STYLE == "virtual":
        extras.setdefault("VirtualHost", urlsplit(sys.argv[1]).hostname)
    if flaw == "second":
        keys = boto3.Session(profile_name=sys.argv[2]).get_credentials()
    signer = Signer(keys, other.meta.region_name, dt.datetime.now(dt.timezone.utc), flaw)
    other.meta.events.register(
        "before-send", lambda request, **_: prepare(request, signer, way, **extras))
    return other
'''
_UNENCODED = '''def unencoded():
    """Return a client that lists without encoding-type=url."""
    other = client()
    other.meta.events.register_last(
        "before-parameter-build", lambda params, **_: params.pop("EncodingType", None))
    return other
'''
_WRONG = """def with_keys(access_key, secret_key):
    return session.client("s3", endpoint_url=sys.argv[1], config=s3.meta.config,
                          aws_access_key_id=access_key, aws_secret_access_key=secret_key)
"""
_DATE = '''def date(key, seconds, starts={}):
    """Return a date relative to the first request that gave a key a retention."""
    now = dt.datetime.now(dt.timezone.utc).replace(microsecond=0)
    return starts.setdefault(key, now) + dt.timedelta(seconds=seconds)
'''
_SETUP = """s3 = client()
region = s3.meta.region_name
location = {"CreateBucketConfiguration": {"LocationConstraint": region}}
location = {} if region in ("us-east-1", "aws-global") else location"""
# boto3 alone can send these flaws.
_PLAIN_FLAWS = {
    "": "s3",
    "anonymous": "client(signature_version=botocore.UNSIGNED)",
    "wrong-secret": 'with_keys(session.get_credentials().access_key, "wrong")',
    "unknown-key": 'with_keys("AKIAIOSFODNN7EXAMPLE", "wrong")',
}
# The values that a store chooses, which later requests must take from its responses.
_CHOSEN: tuple[Path, ...] = (
    *((name,) for name in ("VersionId", "UploadId", "ETag", "LastModified")),
    *((result, "ETag") for result in ("CopyObjectResult", "CopyPartResult")),
)


def file_name(difference: Difference) -> str:
    """Return the name of a difference's script."""
    return f"repro-{re.sub(r'[^A-Za-z0-9]+', '-', difference.name)}.py"


def script(finding: Finding, *, uses_virtual_hosts: bool = False) -> str:
    """Return a script that exits with 1 as long as the store shows the difference."""
    difference, writer = finding.difference, _Writer(finding.buckets)
    rule = RULES[difference.rule]
    header = [
        f"{difference.name}: {difference.text}",
        f"Rule: {rule.statement} {rule.citation}",
        (
            f"Run `python {file_name(difference)} ENDPOINT_URL` with the usual AWS credentials. "
            "The script creates a bucket, which you can delete afterwards."
        ),
    ]
    if finding.program.needs.is_protected:
        header.append("The bucket may be left public or locked. It holds only generated data.")
    if any(isinstance(one, Exchange) and one.call.caller == "second" for one in finding.trace):
        header.append("Add the AWS CLI's profile of the second account as a further argument.")
    # The text contains parts of the store's response, which must never become code.
    printable = ("".join(one if one.isprintable() else " " for one in text) for text in header)
    comments = [f"# {line}" for text in printable for line in _wrap(text)]
    lock = ", ObjectLockEnabledForBucket=True" * (finding.program.needs is Needs.LOCKED)
    lines = [
        _SETUP,
        f"s3.create_bucket(Bucket=BUCKET{lock}, **location)",
        'print("created", BUCKET)',
    ]
    if len(finding.buckets) > 1:
        lines += ['OTHER = BUCKET + "-2"', "s3.create_bucket(Bucket=OTHER, **location)"]
        lines.append('print("created", OTHER)')
    if finding.versioning and not lock:
        status = {"Status": finding.versioning}
        lines.append(f"s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={status})")
    lines += ["", *writer.requests(finding.trace), *writer.assertion(difference)]
    start = _START.replace('STYLE = "path"', 'STYLE = "virtual"') if uses_virtual_hosts else _START
    blocks = ["\n".join([*comments, *writer.preamble(), start]), *writer.helpers.values()]
    return "\n\n".join([*blocks, "\n".join(lines)]) + "\n"


def _definition(name: str) -> str:
    """Return source from `signing` without parsing it, because `ast` is not thread-safe."""
    blocks = inspect.getsource(signing).split("\n\n\n")
    return next(one for one in blocks if re.match(rf"(def|class) {name}\b", one)) + "\n"


def _wrap(text: str) -> list[str]:
    return textwrap.wrap(text, 98, break_long_words=False, break_on_hyphens=False)


def _subscripts(path: Path) -> str:
    return "".join(f"[{name!r}]" for name in path)


class _Writer:
    def __init__(self, buckets: Sequence[str]) -> None:
        self._buckets = dict(zip(buckets, ("BUCKET", "OTHER"), strict=False))
        self._starts: dict[str, datetime] = {}
        self.helpers: dict[object, str] = {}
        self._origins: dict[object, str] = {}
        self._markers: dict[tuple[str, object], str] = {}
        self._last = ""

    def preamble(self) -> list[str]:
        is_signing = signing.Signer in self.helpers
        extras = f"EXTRA_HEADERS = {signing.EXTRA_HEADERS!r}"
        return ["from __future__ import annotations", signing.IMPORTS, extras] * is_signing

    def requests(self, trace: Sequence[Exchange | Pause]) -> Iterator[str]:
        series: list[str] = []
        for number, one in enumerate(trace, 1):
            if not isinstance(one, Exchange):
                yield f"time.sleep({one.duration_s})"
                continue
            self._last, text = f"r{number}", self._request(one)
            following = trace[number] if number < len(trace) else None
            if isinstance(following, Exchange) and _is_series(one, following):
                series.append(text)
            elif series:
                first = int(one.given["Key"][-4:]) - len(series)
                yield f"for number in range({first}, {first + len(series) + 1}):"
                key = f"{one.given['Key'][:-4]!r} + f'{{number:04}}'"
                yield f"    {self._last} = {text.replace(repr(one.given['Key']), key)}"
                series = []
            elif one.call.flaw == "cut-off":
                yield f"try: {text}\nexcept botocore.exceptions.BotoCoreError: pass"
            else:
                yield f"{self._last} = {text}"
                if number < len(trace):
                    self._remember(one)

    def _request(self, exchange: Exchange) -> str:
        call = exchange.call
        self._note_dates(exchange)
        extras = {name: one for name, one in call.parameters.items() if name in signing.EXTRAS}
        if call.via == "header" and call.flaw in _PLAIN_FLAWS and not extras:
            client = _PLAIN_FLAWS[call.flaw]
            self.helpers |= {"keys": _WRONG} if client.startswith("with_keys") else {}
        elif call.via == "unencoded":
            client, self.helpers["unencoded"] = "unencoded()", _UNENCODED
        else:
            functions = signing.WAYS[call.via]
            definitions: list[Any] = [signing.Signer, signing.prepare, *functions]
            for needed in definitions:
                self.helpers[needed] = _definition(needed.__name__)
            self.helpers["signed"] = _SIGNED
            options = [functions[0].__name__, *[repr(call.flaw)] * bool(call.flaw)]
            options += [f"{name}={value!r}" for name, value in extras.items()]
            client = f"signed({', '.join(options)})"
        bucket = self._buckets.get(call.parameters.get("Bucket", ""), "BUCKET")
        arguments = [f"Bucket={bucket}"] * (call.operation != "ListBuckets")
        for name, value in call.parameters.items():
            if name == "Bucket" or name in extras:
                continue
            is_marker = isinstance(value, str) and (name, value) in self._markers
            text = self._markers[name, value] if is_marker else self._source(value)
            if name == "CopySource" and "Bucket" not in value:
                text = f'{{"Bucket": {bucket}, {text[1:]}'
            arguments.append(f"{name}={text}")
        return f"call({', '.join([f'{client}.{xform_name(call.boto3_operation)}', *arguments])})"

    def _note_dates(self, exchange: Exchange) -> None:
        """Express the end of a retention relative to the time when the script runs."""
        given, now = exchange.given, exchange.response.server_time
        until = given.get("Retention", {}).get("RetainUntilDate")
        if now and (until := given.get("ObjectLockRetainUntilDate", until)):
            start = self._starts.setdefault(given["Key"], now)
            self._origins[until] = f"date({given['Key']!r}, {(until - start).total_seconds():.0f})"
            self.helpers["date"] = _DATE

    def _remember(self, exchange: Exchange) -> None:
        deleted = range(len(exchange.found("Deleted") or ()))
        for path in (*_CHOSEN, *(("Deleted", index, "DeleteMarkerVersionId") for index in deleted)):
            if (value := exchange.found(*path)) not in {None, "null"}:
                self._origins.setdefault(value, self._last + _subscripts(path))
        for name, value in exchange.response.fields.items():
            if name.startswith("Next"):
                self._markers[name.removeprefix("Next"), value] = f"{self._last}[{name!r}]"

    def _source(self, value: Any) -> str:
        if isinstance(value, Content):
            return value.source
        if isinstance(value, dict):
            pairs = (f"{name!r}: {self._source(one)}" for name, one in value.items())
            return f"{{{', '.join(pairs)}}}"
        if isinstance(value, list):
            return f"[{', '.join(map(self._source, value))}]"
        if isinstance(value, datetime) and value not in self._origins:
            if origin := self._origins.get(value + timedelta(seconds=1)):
                return f"{origin} - dt.timedelta(seconds=1)"
            return f"dt.datetime.fromisoformat({value.isoformat()!r})"
        if value in self._buckets:
            return self._buckets[value]
        for bucket, variable in self._buckets.items():
            if isinstance(value, str) and re.search(rf"{re.escape(bucket)}\b", value):
                return f"{value.replace(bucket, '$BUCKET')!r}.replace('$BUCKET', {variable})"
        return self._origins.get(value) or repr(value)

    def assertion(self, difference: Difference) -> list[str]:
        last, expectation = self._last, difference.expectation
        if expectation is None and difference.rule == "server-error":
            status = f"{last}['ResponseMetadata']['HTTPStatusCode']"
            return ["", f"assert {status} < 500, {last}"]
        if expectation is None or (
            isinstance(expectation.allowed[0], datetime)
            and expectation.allowed[0] not in self._origins
        ):
            return ["", f"print({last})", 'sys.exit("Compare this response with the rule above.")']
        path, allowed = expectation
        found = {
            "HTTPStatusCode": f"{last}['ResponseMetadata']['HTTPStatusCode']",
            "Headers": f"{last}['ResponseMetadata']['HTTPHeaders'].get({path[-1]!r})",
            "Body": f"{last}['Body'].read()",
            "Metadata": f"{{name.lower(): value for name, value in {last}['Metadata'].items()}}",
            "TagSet": f"sorted((tag['Key'], tag['Value']) for tag in {last}['TagSet'])",
        }.get(str(path[0]))
        if found is None:
            found = last
            for name, following in zip(path, (*path[1:], None), strict=True):
                default = {str: ", {}", int: ", []"}.get(type(following), "")
                is_index = isinstance(name, int)
                found = (
                    f"({found}[{name}:] or [{{}}])[0]"
                    if is_index
                    else f"{found}.get({name!r}{default})"
                )
        shown = "the body differs" if path == ("Body",) else "found {found!r}"
        sources = ", ".join(map(self._source, allowed))
        return ["", f"found = {found}", f'assert found in [{sources}], f"{shown}"']


def _is_series(first: Exchange, second: Exchange) -> bool:
    """Return whether two requests differ only in a number of four digits that ends their keys."""
    key = first.given.get("Key", "")
    if not re.search(r"\d{4}$", key) or first.call.operation != second.call.operation:
        return False
    return second.given == {**first.given, "Key": f"{key[:-4]}{int(key[-4:]) + 1:04}"}
