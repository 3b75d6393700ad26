"""Writes a breach as a script that repeats the requests of its trial, and needs only botocore."""

from __future__ import annotations

import inspect
import re
import textwrap
from itertools import pairwise
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from rucket_platform.histories.regions.breach import Rule
from rucket_platform.histories.regions.calls import ANONYMOUS, QUERIES, ROOT, Kind
from rucket_platform.histories.regions.workload.documents import element, plain_etag

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket_platform.histories.regions.breach import Breach
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.workload.sites import Request
    from rucket_platform.verify.guarantees.transcript import Exchange
    from rucket_platform.verify.guarantees.trials import Trial

_DISAGREEMENTS: Final = frozenset({Rule.OBJECTS_DIFFER, Rule.SETTINGS_DIFFER})
_START: Final = """import base64, hashlib, os, re, sys, time, urllib.parse, uuid
from concurrent.futures import ThreadPoolExecutor
import botocore.auth, botocore.awsrequest, botocore.httpsession, botocore.session

sys.excepthook = lambda *error: (sys.__excepthook__(*error), sys.exit(2))
REGIONS, URLS = {regions!r}, [url.rstrip("/") for url in sys.argv[1:]]
assert len(URLS) == len(REGIONS), f"Pass {{len(REGIONS)}} URLs."
CATCH_UP_S = float(os.environ.get("CATCH_UP_S", {catch_up_s:.0f}))
ROOT = botocore.session.Session().get_credentials()
HTTP = botocore.httpsession.URLLib3Session(verify=os.environ.get("AWS_CA_BUNDLE", True))


def send(site, method, path, body="", headers={{}}, key=ROOT, service="s3", retry=(429, 503)):
    md5 = {{"content-md5": base64.b64encode(hashlib.md5(body.encode()).digest()).decode()}}
    url = URLS[site] + path
{hosting}    for _ in range(300):
        request = botocore.awsrequest.AWSRequest(
            method, url, {{**headers, **(md5 if body else {{}})}}, body.encode())
        if key:
            botocore.auth.S3SigV4Auth(key, service, REGIONS[site]).add_auth(request)
        response = HTTP.send(request.prepare())
        if response.status_code not in retry:
            break
        time.sleep(0.05)
    print(URLS[site], method, path, *seen(response.status_code, response.headers, response.content))
    return response


def xml(response, name):
    return re.findall(f"<{{name}}>(.*?)</{{name}}>", response.text)
"""
_HOSTING: Final = r"""    url = re.sub(r"//([^/]+)/(rucket-verify-\w+)/?", r"//\2.\1/", url)
"""
_END: Final = """for _ in range(5):  # The breach depends on a race.
    if is_broken(f"rucket-verify-{uuid.uuid4().hex[:12]}"):
        sys.exit("The store shows the breach.")
print("The store did not show the breach.")
"""
_CLEANUP: Final = """for site in range(len(URLS)):
    listing = send(site, "GET", f"/{name}?versions=")
    for key, version in zip(xml(listing, "Key"), xml(listing, "VersionId")):
{release}        send(site, "DELETE", f"/{name}/{key}?versionId={version}")
    send(site, "DELETE", f"/{name}")
    time.sleep(CATCH_UP_S / 3)"""
_RELEASE: Final = """        release = "<LegalHold><Status>OFF</Status></LegalHold>"
        send(site, "PUT", f"/{name}/{key}?legal-hold=&versionId={version}", release)
"""
_USER_CLEANUP: Final = """for action in ("DeleteUserPolicy&PolicyName=read", "DeleteUser"):
    form = {"content-type": "application/x-www-form-urlencoded"}
    body = f"Action={action}&Version=2010-05-08&UserName={name}-user"
    send(FIRST, "POST", "/", body, form, service="iam")"""


def seen(status: int, headers: Any, body: bytes) -> list[object]:
    """Summarize a response. Each upload has a number, such as w1, in its metadata and data."""
    names = ("x-amz-meta-write", "x-amz-object-lock-legal-hold")
    parts = re.findall(rb"^w\d+|(?<=<Value>)\w+|(?<=<)Version(?=>)|(?<=<)DeleteMarker(?=>)", body)
    return [status, *filter(None, map(headers.get, names)), *sorted(map(bytes.decode, parts))]


def script(trial: Trial, breach: Breach, file_name: str) -> str:
    """Return a script that exits with 1 if the store shows the breach again."""
    sites = trial.sites
    urls = " ".join(it.endpoint for it in sites.connections.values())
    header = (
        f"Breach of {breach.rule}. It appeared with {trial.subject}.",
        f"Run `python {file_name} {urls}` with the usual AWS credentials.",
        "The script exits with 1 if the store shows the breach, and with 2 after an error.",
        "The variable CATCH_UP_S sets how many seconds the script waits for replication.",
        f"The script deletes what it creates{f', including {trial.permit}' * bool(trial.permit)}.",
    )
    comments = [
        f"# {line}"
        for text in header
        for line in textwrap.wrap(text, 98, break_long_words=False, break_on_hyphens=False)
    ]
    regions = [it.s3_region for it in sites.connections.values()]
    hosting = _HOSTING * any(it.uses_virtual_hosts for it in sites.connections.values())
    start = _START.format(regions=regions, catch_up_s=trial.patience_s, hosting=hosting)
    writer = _Writer(trial)
    body = "\n".join([*writer.requests(), *writer.verdict(breach)])
    function = (
        f"def is_broken(name):\n    try:\n{textwrap.indent(body, ' ' * 8)}\n"
        f"    finally:\n{textwrap.indent(writer.cleanup(), ' ' * 8)}\n"
    )
    # `inspect.getsource` would use `ast`, which is not thread-safe.
    blocks = inspect.getsource(inspect.getmodule(seen) or seen).split("\n\n\n")
    source = next(it for it in blocks if it.startswith("def seen("))
    definition = "def seen(status, headers, body):\n" + source.partition("\n")[2] + "\n"
    return "\n\n".join(["\n".join([*comments, start]), definition, function, _END])


class _Writer:
    def __init__(self, trial: Trial) -> None:
        self._trial = trial
        self._transcript = trial.transcript
        self._names = {call: f"r{index + 1}" for index, call in enumerate(trial.transcript.calls)}
        self._users = [it for it in trial.transcript.credentials if it not in {ROOT, ANONYMOUS}]
        # The expressions for the values that differ from run to run.
        self._expressions = {trial.bucket.name: "name"}
        self._expressions |= dict.fromkeys(self._users, 'name + "-user"')

    def requests(self) -> Iterator[str]:
        calls, pauses_s = self._transcript.calls, self._transcript.pauses_s
        concurrent = {a for a, b in pairwise(calls) if b.started_s < a.ended_s}
        pending = ""
        for index, call in enumerate(calls):
            if index in pauses_s and index:
                pause_s = pauses_s[index]
                yield f"time.sleep({'CATCH_UP_S' if pause_s is None else round(pause_s, 3)})"
            *steps, last = self._transcript.exchanges[call]
            yield from self._upload_steps(call, steps)
            name, arguments = self._names[call], self._arguments(call, last.request)
            if call in concurrent:
                pending = name
                yield f"{name} = ThreadPoolExecutor().submit(send, {arguments})"
                continue
            yield f"{name} = send({arguments})  # {call.action}"
            if pending:
                yield f"{pending} = {pending}.result()"
                pending = ""
            if call.kind is Kind.WRITE and call.version:
                self._expressions[call.version] = f'{name}.headers["x-amz-version-id"]'
            if call.action == "CreateAccessKey":
                self._expressions[call.subject] = "user.access_key"
                parts = f'*xml({name}, "AccessKeyId"), *xml({name}, "SecretAccessKey")'
                yield f"user = botocore.credentials.Credentials({parts})"

    def _upload_steps(self, call: Call, steps: Sequence[Exchange]) -> Iterator[str]:
        """Write the requests that precede the completion of a multipart copy."""
        for number, (request, response) in enumerate(steps):
            name, text = f"{self._names[call]}_{number}", response.body.decode(errors="replace")
            yield f"{name} = send({self._arguments(call, request)})"
            if upload_id := quote(element(text, "UploadId"), safe=""):
                expression = f'urllib.parse.quote(xml({name}, "UploadId")[0], safe="")'
                self._expressions[upload_id] = expression
            if etag := plain_etag(element(text, "ETag")):
                self._expressions[etag] = f're.sub(r\'"|&.*?;\', "", xml({name}, "ETag")[0])'

    def _arguments(self, call: Call, request: Request) -> str:
        site = self._trial.sites.regions.index(call.region)
        arguments = [str(site), repr(request.method), self._text(request.target)]
        if call.kind is Kind.WRITE:
            padding = len(request.body) - len(call.value) - 1
            random = f" + os.urandom({padding // 2}).hex()" * bool(padding)
            arguments.append(repr(f"{call.value}\n") + random)
        elif request.body:
            arguments.append(self._text(request.body.decode()))
        headers = [
            f"{name!r}: {self._text(value)}"
            for name, value in request.headers.items()
            if name != "content-md5"
        ]
        arguments += [f"headers={{{', '.join(headers)}}}"] * bool(headers)
        arguments += [f"key={None if call.actor == ANONYMOUS else 'user'}"] * (call.actor != ROOT)
        arguments += [f"service={request.service!r}"] * (request.service != "s3")
        unchanged = 403 if call.kind is Kind.PROBE else 200
        arguments += [f"retry=({unchanged}, 429, 503)"] * (call in self._transcript.polled)
        return ", ".join(arguments)

    def _text(self, text: str) -> str:
        """Return an expression. Text from the store appears only inside a literal."""
        values = sorted(self._expressions, key=len, reverse=True)
        parts = re.split(f"({'|'.join(map(re.escape, values))})", text)
        return " + ".join(self._expressions.get(it) or repr(it) for it in parts if it)

    def verdict(self, breach: Breach) -> Iterator[str]:
        def result(call: Call) -> str:
            name = self._names[call]
            return f"seen({name}.status_code, {name}.headers, {name}.content)"

        if breach.rule in _DISAGREEMENTS:
            yield f"return {' != '.join(map(result, breach.calls))}"
            return
        conditions = [
            f"{result(call)} == {seen(*self._transcript.exchanges[call][-1].response)!r}"
            if call.kind in QUERIES
            else f"{self._names[call]}.status_code == {call.status}"
            for call in breach.calls
        ]
        yield "return (" + "\n        and ".join(conditions) + ")"

    def cleanup(self) -> str:
        has_hold = any(it.action == "PutObjectLegalHold" for it in self._transcript.calls)
        first = str(self._trial.sites.regions.index(self._trial.first))
        steps = ["time.sleep(CATCH_UP_S / 3)", _CLEANUP.replace("{release}", _RELEASE * has_hold)]
        return "\n".join(steps + [_USER_CLEANUP.replace("FIRST", first)] * bool(self._users))
