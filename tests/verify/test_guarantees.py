"""Grades the guarantees. One server stands for two perfect sites, whose responses a test alters."""

import json
import math
import os
import re
import subprocess
import sys
import threading
from contextlib import ExitStack
from pathlib import Path

import pytest

from rucket_platform.clients.s3 import Buckets
from rucket_platform.clients.transport import Reply, Transport
from rucket_platform.targets.local_server import local_server
from rucket_platform.verify.__main__ import main
from rucket_platform.verify.guarantees import examination
from rucket_platform.verify.guarantees.clocks import Sample, clock_error_s
from rucket_platform.verify.guarantees.grading import Grading, GuaranteeChecks
from rucket_platform.verify.guarantees.trials import Permit
from rucket_platform.verify.plan import Options, Verification
from rucket_platform.verify.requirements import Requirements
from rucket_platform.verify.results import Grade, Status, exit_code
from rucket_platform.verify.runner import Runner
from rucket_platform.verify.scratch import Scratch
from rucket_platform.verify.subject import Region, Subject
from tests.support.virtual_hosts import DOMAIN, resolve_domain, virtual_hosts_only

_SEND = Transport.send


@pytest.fixture(autouse=True)
def _shell(target, monkeypatch, tmp_path, _without_aws_configuration):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", target.accounts[0].access_key_id)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", target.accounts[0].secret_access_key)
    monkeypatch.setattr(examination, "_REACHABLE_S", math.inf)
    monkeypatch.setattr(examination, "_CLOCK_ERROR_S_MAX", 30)
    monkeypatch.setattr(examination, "_REACTION_S_MAX", math.inf)
    monkeypatch.setattr(examination, "_PASS_INTERVAL_S", 0)


@pytest.fixture
def alter(monkeypatch):
    """Takes a function that gets each request with the real reply, and may return another."""

    def install(change):
        def send(transport, request):
            reply = _SEND(transport, request)
            return change(request, reply) or reply

        monkeypatch.setattr(Transport, "send", send)

    return install


def subject_of(target, *, is_stack):
    first, second = (Region(name, target) for name in ("eu" * is_stack, "us"))
    if is_stack:
        return Subject("test", (first, second), replicates=True)
    return Subject("test", (first,), further_sites=(second,))


def grade(target, number, *, is_stack=False, permits=Permit, timeout_s=60, patience_s=0.1, **rules):
    """Returns the result for one guarantee, after the cleanup has passed."""
    name, subject = f"Guarantee {number}", subject_of(target, is_stack=is_stack)
    others = tuple(f"Guarantee {it}" for it in range(1, 11) if it != number)
    runner = Runner(requirements := Requirements(skipped=others, **rules))
    scratch = Scratch(subject, threading.Event(), requirements)
    for site in subject.sites:
        site.responding.append(target.endpoint)
    grading = Grading(frozenset(permits), timeout_s, patience_s)
    checks = GuaranteeChecks(subject, scratch, grading).checks
    runner.run([[it for it in checks if it.name == name]], None)
    assert scratch.remove_all(60).status in {Status.PASSED, Status.NOT_APPLICABLE}
    return runner.results[0]


def names_of(result):
    return [difference.name for difference in result.evidence.differences]


def error(status, code):
    return Reply(status, {}, f"<Error><Code>{code}</Code></Error>".encode())


def stale_tags(request, reply):
    if request.method == "GET" and request.url.endswith("?tagging="):
        return reply._replace(body=reply.body.replace(b"blue", b"red"))
    return None


def stale_reads(request, reply):
    """Returns the first version in place of the third, which has overwritten it."""
    if request.method == "GET" and reply.headers.get("x-amz-meta-write") == "w3":
        return Reply(200, reply.headers | {"x-amz-meta-write": "w1"}, b"w1\n")
    return None


def verify(target, *arguments, urls=None):
    first, second = urls or (target.endpoint, target.endpoint.replace("127.0.0.1", "localhost"))
    code = main(["--endpoint", first, "--site", second, *arguments])
    checks = json.loads(Path("dist/verify/results.json").read_text())["checks"]
    return code, {it["name"]: it for it in checks}


@pytest.mark.slow
def test_another_store_gets_no_public_bucket_identity_or_lock_by_default(target, alter, capsys):
    requests = []
    alter(lambda it, _: requests.append(f"{it.url} {it.headers} {(it.body or b'')[:99]}"))

    code, checks = verify(target, "--only", "Guarantees")

    assert code == 0
    assert requests
    assert not re.findall(r"public-read|\?policy|object-lock|legal-hold|Action=", str(requests))
    grades = {n: checks[f"Guarantee {n}"]["grade"] for n in range(1, 11)}
    assert grades == {n: "kept" if n <= 3 else "not checked" for n in grades}
    output = capsys.readouterr().out
    assert "3 kept, 7 not checked" in output
    assert re.search("Guarantee 7 +not checked, because it needs --allow public-buckets", output)
    assert re.search("Guarantee 6 +not checked, because it needs a partition", output)


@pytest.mark.slow
def test_a_healthy_store_is_graded_with_few_requests_and_without_waiting(target, alter):
    requests, allowed = [], (f"--allow={permit}" for permit in Permit)
    alter(lambda request, _: requests.append(request))

    code, checks = verify(target, "--only=Guarantees", "--propagation-s=86400", *allowed)

    assert code == 0
    assert {checks[f"Guarantee {n}"]["grade"] for n in (1, 2, 3, 4, 5, 7, 10)} == {"kept"}
    assert len(requests) < 1000


def test_a_breach_of_another_store_is_only_a_finding(target, alter):
    alter(stale_reads)

    result = grade(target, 1)

    assert (result.grade, result.status) == (Grade.BROKEN, Status.WARNING)
    (difference,) = result.evidence.differences
    assert difference.name == "guarantee-1/stale-read/OwnChanges"
    assert (difference.status, *result.evidence.files) == (Status.WARNING, difference.script)


@pytest.mark.parametrize("rules", [{"required": ("Guarantee 1",)}, {"is_stack": True}])
def test_a_breach_fails_the_run_if_the_guarantee_is_required_or_promised(target, alter, rules):
    alter(stale_reads)

    result = grade(target, 1, **rules)

    assert (result.grade, exit_code([result])) == (Grade.BROKEN, 1)


def test_a_required_guarantee_fails_if_it_was_not_checked(target):
    result = grade(target, 7, permits=(), required=("Guarantee 7",))

    assert (result.grade, result.status) == (Grade.NOT_CHECKED, Status.FAILED)


def test_a_breach_is_a_warning_while_a_stack_has_suspended_its_guarantees(target, alter):
    peer = {"name": "us", "state": "following", "lag_s": 0}
    status = {"regions": [peer], "guarantees": {"in_force": False, "reason": "it is upgrading"}}
    body = json.dumps(status).encode()
    alter(lambda it, reply: Reply(200, {}, body) if "_geo" in it.url else stale_reads(it, reply))

    result = grade(target, 1, is_stack=True)

    assert (result.grade, result.status) == (Grade.BROKEN, Status.WARNING)
    assert "it is upgrading" in result.evidence.text


def test_a_single_breach_of_a_stack_is_neither_kept_nor_a_failure(target, alter):
    once = threading.Semaphore()

    def change(request, reply):
        stale = stale_reads(request, reply)
        return stale if stale and once.acquire(blocking=False) else None

    alter(change)

    result = grade(target, 1, is_stack=True)

    assert (result.grade, result.status) == (Grade.NOT_CHECKED, Status.WARNING)
    assert "a breach occurred once" in result.evidence.text


def test_a_breach_proves_nothing_if_a_peer_may_have_timed_out(target, alter, monkeypatch):
    monkeypatch.setattr(examination, "_REACHABLE_S", 0)
    alter(stale_reads)

    result = grade(target, 1, is_stack=True)

    assert (result.grade, result.status) == (Grade.NOT_CHECKED, Status.WARNING)
    assert "may have been unreachable" in result.evidence.text


def test_a_slow_peer_does_not_excuse_a_change_that_succeeded_too_early(target, alter, monkeypatch):
    monkeypatch.setattr(examination, "_REACHABLE_S", 0)
    alter(stale_tags)

    result = grade(target, 5, is_stack=True, permits=())

    assert (result.grade, result.status) == (Grade.BROKEN, Status.FAILED)


def test_two_winners_in_a_default_bucket_break_guarantee_10(target, alter):
    alter(lambda _, reply: Reply(200, {}, b"") if reply.status == 412 else None)

    result = grade(target, 10, permits=())

    assert result.grade is Grade.BROKEN
    assert "guarantee-10/two-winners/ConditionalWrites" in names_of(result)


def test_a_deletion_that_overtakes_a_copy_gets_a_script_that_repeats_the_copy(target, alter):
    def hide_copy(request, _):
        is_read = request.method == "GET" and request.url.endswith("/renamed")
        return error(404, "NoSuchKey") if is_read else None

    alter(hide_copy)

    result = grade(target, 3)

    assert names_of(result) == ["guarantee-3/copy-overtaken/Rename"]
    (script,) = result.evidence.files.values()
    done = subprocess.run(
        [sys.executable, "-", target.endpoint, target.endpoint],
        input=script.decode(),
        env=os.environ | {"CATCH_UP_S": "0"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert (done.returncode, done.stderr) == (0, "")
    assert re.search("GET /[-\\w]+/renamed 200 w2 w1", done.stdout)


@pytest.mark.parametrize(("stale_count", "expected"), [(2, Grade.KEPT), (99, Grade.BROKEN)])
def test_a_wrong_final_state_counts_only_if_it_persists(target, alter, stale_count, expected):
    counts = {}

    def hide_versions(request, reply):
        if b"<Key>key</Key>" not in reply.body or "?versions" not in request.url:
            return None
        counts[request.url] = counts.get(request.url, 0) + 1
        return Reply(200, {}, b"<R></R>") if counts[request.url] <= stale_count else None

    alter(hide_versions)

    assert grade(target, 3).grade is expected


@pytest.mark.parametrize(
    ("reply", "status"),
    [
        (error(501, "NotImplemented"), Status.NOT_APPLICABLE),
        (error(403, "AccessDenied"), Status.NOT_APPLICABLE),
        (error(500, "InternalError"), Status.UNCHECKED),
    ],
)
def test_a_failed_request_is_neither_kept_nor_broken(target, alter, reply, status):
    alter(lambda request, _: reply if "?policy" in request.url else None)

    result = grade(target, 7)

    assert (result.grade, result.status) == (Grade.NOT_CHECKED, status)
    assert f"PutBucketPolicy got {reply.status}" in result.evidence.text


def test_a_grant_without_effect_does_not_keep_guarantee_7(target, alter):
    alter(lambda it, _: None if "authorization" in it.headers else error(403, "AccessDenied"))

    result = grade(target, 7)

    assert result.grade is Grade.NOT_CHECKED
    assert "the public policy had no effect" in result.evidence.text


def test_a_guarantee_is_not_kept_if_the_store_supports_only_a_part(target, alter):
    alter(lambda it, _: error(501, "NotImplemented") if "if-none-match" in it.headers else None)

    result = grade(target, 10)

    assert (result.grade, result.status) == (Grade.NOT_CHECKED, Status.NOT_APPLICABLE)
    assert re.search("PutObject got 501.*no breach for deleting a version", result.evidence.text)


def test_a_request_that_comes_too_late_for_its_race_keeps_nothing(target, monkeypatch):
    monkeypatch.setattr(examination, "_REACTION_S_MAX", 0)

    result = grade(target, 1, is_stack=True)

    assert (result.grade, result.status) == (Grade.NOT_CHECKED, Status.WARNING)
    assert "too busy" in result.evidence.text


def test_distant_clocks_leave_the_order_of_changes_unchecked(target, monkeypatch):
    monkeypatch.setattr(examination, "_CLOCK_ERROR_S_MAX", 0)

    assert "the clocks may differ" in grade(target, 2).evidence.text


@pytest.mark.parametrize(
    ("is_stack", "status"), [(False, Status.UNCHECKED), (True, Status.WARNING)]
)
def test_nothing_is_graded_if_the_sites_do_not_replicate(target, alter, is_stack, status):
    alter(lambda request, _: Reply(200, {}, b"<R></R>") if "markers%2F" in request.url else None)

    result = grade(target, 1, is_stack=is_stack, timeout_s=0.1)

    assert (result.grade, result.status) == (Grade.NOT_CHECKED, status)
    assert "a new object did not reach" in result.evidence.text


def test_a_time_limit_that_leaves_no_time_for_grading_is_a_warning(target):
    subject, runner = subject_of(target, is_stack=True), Runner()
    checks = GuaranteeChecks(subject, None, None).checks

    runner.run([[check] for check in checks], timeout_s=0)

    assert {(it.grade, it.status) for it in runner.results} == {(Grade.NOT_CHECKED, Status.WARNING)}


@pytest.mark.parametrize(("skipped", "permits"), [((), set(Permit)), (("Protections",), set())])
def test_skipping_the_protections_keeps_public_buckets_out_of_a_stack(
    target, progress, monkeypatch, skipped, permits
):
    gradings = []
    monkeypatch.setattr("rucket_platform.verify.plan.Grading", lambda *it: gradings.append(it))
    options = Options(requirements=Requirements(skipped=skipped))

    Verification(subject_of(target, is_stack=True), options, progress)

    assert gradings[0][0] == permits


@pytest.mark.slow
def test_the_trials_and_a_script_work_with_virtual_hosts_and_a_rate_limit(
    alter, monkeypatch, tmp_path
):
    resolve_domain(monkeypatch, tmp_path)
    monkeypatch.setenv("CATCH_UP_S", "0")
    alter(stale_tags)
    with ExitStack() as stack:
        settings = {"server": {"workers": 1, "domains": [DOMAIN]}}
        target, urls = stack.enter_context(local_server(settings)).start(), []
        monkeypatch.setenv("AWS_ACCESS_KEY_ID", target.accounts[0].access_key_id)
        monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", target.accounts[0].secret_access_key)
        for name in ("first", "second"):
            (folder := tmp_path / name).mkdir()
            urls.append(stack.enter_context(virtual_hosts_only(folder, target.endpoint, rate=50)))

        code, checks = verify(target, "--only=Guarantee 1", "--only=Guarantee 5", urls=urls)
        (difference,) = checks["Guarantee 5"]["differences"]
        command = [sys.executable, f"dist/verify/{difference['script']}", *urls]
        done = subprocess.run(command, capture_output=True, text=True, check=False)

        assert (code, checks["Guarantee 1"]["grade"]) == (0, "kept")
        assert (done.returncode, done.stderr) == (0, "")
        assert "200 blue" in done.stdout
        with Buckets(target.connection()) as buckets:
            assert not buckets.names()


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--site=http://127.0.0.1:1"], "--site needs --endpoint"),
        (["--endpoint=http://127.0.0.1:1", "--allow=locks"], "--allow needs --site"),
        (["--endpoint=http://127.0.0.1:1", "--site=eu=http://127.0.0.1:1/"], "is given twice"),
        (["--endpoint=http://127.0.0.1:1", "--site=127.0.0.1:2"], "is not a URL"),
        (["--endpoint=http://127.0.0.1:1", "--site=http://127.0.0.1:2", "--bucket=b"], "--bucket"),
    ],
)
def test_contradictory_options_are_refused(capsys, arguments, message):
    assert main(arguments) == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize("resolution_s", [0.001, 1])
@pytest.mark.parametrize("offset_s", [0, 0.3, -7.25])
def test_the_clock_error_is_a_tight_upper_bound(resolution_s, offset_s):
    def samples(ahead_s):
        starts_s = (100.0013 + 0.03 * number for number in range(40))
        return [
            Sample(it, it + 0.01, (it + 0.004 + ahead_s) // resolution_s * resolution_s)
            for it in starts_s
        ]

    assert 0 <= clock_error_s([samples(5000), samples(5000 + offset_s)]) - abs(offset_s) < 0.08
    assert clock_error_s([samples(0), []]) == math.inf
