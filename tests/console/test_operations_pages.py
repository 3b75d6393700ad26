"""The Operations pages of a single server, and of a server with another region."""

import html
import json
import re
import uuid
from contextlib import ExitStack
from types import SimpleNamespace

import msgspec
import pytest

from rucket.console.pages.operations.job_texts import JOB_TEXTS
from rucket.console.pages.operations.jobs import job_rows
from rucket.console.site import Templates
from rucket.ports.jobs import JobName
from rucket.service.admin.overview import NodeOverview, Overview, State
from rucket.service.admin.repair_forecast import RepairForecast
from tests.console.client import ConsoleClient, text_of
from tests.console.servers import console_url, with_console
from tests.support.polling import wait_until
from tests.support.regions import Regions
from tests.support.server import ALICE, ROOT

_FRAGMENTS = ("status", "node-list", "problems/list", "metrics/charts", "jobs/list")


def _await_text(console: ConsoleClient, path: str, text: str) -> str:
    texts = []

    def is_shown() -> bool:
        texts.append(text_of(console.get(path, htmx=True)))
        return text in texts[-1]

    wait_until(is_shown, f"{path} shows {text!r}")
    return texts[-1]


def _user_with(policy: str, iam, sign_in) -> ConsoleClient:
    name = f"ops-{uuid.uuid4().hex[:12]}"
    iam.create_user(UserName=name)
    iam.attach_user_policy(UserName=name, PolicyArn=f"arn:aws:iam::aws:policy/{policy}")
    key = iam.create_access_key(UserName=name)["AccessKey"]
    return sign_in(key["AccessKeyId"], key["SecretAccessKey"])


def test_a_single_server_shows_its_disk_and_warns_that_a_stop_interrupts_it(console):
    assert "blobs" in _await_text(console, "/operations/node-list", "Online")
    path = re.search(r'href="(/operations/nodes/\w+)"', console.get("/operations/status").text)[1]

    assert "Stopping this node interrupts the service" in text_of(console.get(path))
    assert "Single server" in text_of(console.get(f"{path}/status"))


def test_a_reader_sees_everything_but_cannot_pause_a_job(iam, sign_in):
    reader = _user_with("RucketAdminReadOnly", iam, sign_in)

    for fragment in _FRAGMENTS:
        assert reader.get(f"/operations/{fragment}", htmx=True).status_code == 200
    assert "hx-post" not in reader.get("/operations/jobs/list", htmx=True).text
    refused = reader.post("/operations/jobs/scrub/pause", htmx=True)
    assert refused.status_code == 403
    assert "admin:PauseJob" in text_of(refused)


def test_an_operator_pauses_resumes_and_starts_a_job(iam, sign_in):
    operator = _user_with("RucketOperator", iam, sign_in)

    def post(verb: str):
        return operator.post(f"/operations/jobs/orphans/{verb}", htmx=True)

    assert "Resume: orphans" in post("pause").text
    assert "Resume it first" in text_of(post("start"))
    assert "Resume: orphans" not in post("resume").text
    assert "will start" in post("start").headers["x-rucket-toast"]


def test_another_account_sees_nothing(sign_in, bucket):
    alice = sign_in(ALICE.access_key, ALICE.secret_key)

    for path in (
        *(f"/operations/{each}" for each in _FRAGMENTS),
        f"/buckets/{bucket}/size-history",
    ):
        assert alice.get(path, htmx=True).status_code == 403


@pytest.mark.parametrize(
    ("path", "status"),
    [
        ("/operations/nodes/<img src=x>", 404),
        ("/operations/metrics/charts?node=<img src=x>", 404),
        ("/operations/metrics?range=<img src=x>", 400),
        ("/operations/metrics?node=<img src=x>", 200),
        ("/buckets/no-such-bucket/size-history", 404),
    ],
)
def test_unknown_names_are_explained_and_rendered_as_text(console, path, status):
    response = console.get(path)

    assert response.status_code == status
    assert "<img src=x>" not in response.text


def test_a_new_bucket_is_plotted_up_to_its_current_size(console, s3, bucket):
    path = f"/buckets/{bucket}/size-history"
    assert "No data in this period" in text_of(console.get(path))
    s3.put_object(Bucket=bucket, Key="a", Body=bytes(1234))

    response = console.get(path)
    chart = json.loads(html.unescape(re.search(r"data-chart='([^']*)'", response.text)[1]))
    assert chart["series"][0][1][-1] == 1234
    assert "Last hour" in text_of(response)


def test_another_region_is_shown_and_is_never_healthy_while_it_is_down(tmp_path):
    regions = Regions(tmp_path)
    (_, near), (far_name, far) = regions.servers.items()
    with ExitStack() as stack:
        with_console(near)
        s3, _ = regions.start(stack)
        console = stack.enter_context(ConsoleClient(console_url(near)))
        wait_until(
            lambda: console.try_sign_in(ROOT.access_key, ROOT.secret_key).status_code == 303,
            "both regions have the session key",
        )
        s3.create_bucket(Bucket="shared")
        _await_text(console, "/operations/status", f"Region {far_name} Replicating")

        console.read_csrf_token()
        console.post("/operations/jobs/region-replication/pause", htmx=True)
        assert "Replicating" not in _await_text(console, "/operations/status", "Paused")
        console.post("/operations/jobs/region-replication/resume", htmx=True)

        far.kill()
        s3.put_object(Bucket="shared", Key="a", Body=bytes(2048))
        text = _await_text(console, "/operations/status", "Unreachable")
        problems = _await_text(console, "/operations/problems/list", "RucketRegionUnreachable")

    assert far_name in problems.partition("What to do")[0]
    assert "`" not in problems
    assert "Everything is healthy" not in text
    assert f"From {far_name} All buckets Unknown Unknown Unknown" in text
    assert f"To {far_name} shared" in text


def test_a_job_row_shows_the_worst_of_its_nodes():
    def scrub(state: str, progress: float, finished_ms: int):
        return {
            "name": "scrub",
            "state": state,
            "progress": progress,
            "is_scheduled": True,
            "last_success_ms": 99,
            "last_cycle": {"finished_ms": finished_ms, "result": f"{finished_ms} damaged"},
        }

    nodes = {
        "one": [scrub("running", 0.2, 9), {"name": "garbage", "state": "elsewhere"}],
        "two": [scrub("failing", 0.6, 5), {"name": "garbage", "state": "paused"}],
        "three": None,
    }
    backup, garbage, scrubbing = job_rows({"nodes": nodes, "paused": ["backup"]})

    assert (backup.state, backup.can_start, garbage.state) == ("paused", False, "waiting")
    assert (scrubbing.state, scrubbing.progress, scrubbing.last_cycle_ms) == ("failing", 0.4, 5)
    assert scrubbing.results == ["one: 9 damaged", "two: 5 damaged"]
    assert [node for node, _ in scrubbing.failures] == ["two"]


def test_the_scrub_shows_its_last_and_its_next_cycle(console):
    console.post("/operations/jobs/scrub/start", htmx=True)

    def shows_a_cycle():
        row = text_of(console.get("/operations/jobs/list", htmx=True)).partition(" scrub ")[2]
        return re.search(r"Last cycle .* ago: no damage.* Next cycle in \d+ d", row)

    wait_until(shows_a_cycle, "the scrub reports its result")


def test_every_job_is_described():
    assert JOB_TEXTS.keys() == set(JobName)


@pytest.mark.parametrize(
    ("repair", "missing_count", "heading"),
    [
        (None, 0, "Everything is healthy"),
        (RepairForecast(), 0, "Redundancy is being restored"),
        (None, 3, "Redundancy is being restored"),
    ],
)
def test_the_overview_is_not_healthy_during_a_rebuild(repair, missing_count, heading):
    is_rebuilding = bool(repair or missing_count)
    state = State.DEGRADED if is_rebuilding else State.HEALTHY
    node = NodeOverview(
        "a",
        state,
        "",
        "",
        "",
        "",
        "",
        "member",
        is_out=False,
        maintenance_until_ms=None,
        behind_entries=0,
        repair=repair,
        is_rebuilding=is_rebuilding,
    )
    fields = "r", state, "a", True, True, (node,), 0, 0, 0, missing_count, (), {}, ()
    overview = json.loads(msgspec.json.encode(Overview(*fields)))
    context = {"overview": overview, "zones": [("", overview["nodes"])]}

    text = Templates().render(SimpleNamespace(url=str), "operations/status.html", context)

    assert re.search("<h2>(.*)</h2>", text)[1] == heading

    overview["problems"] = [_problem("Paused") | {"name": "RucketJobPaused", "job": "repair"}]
    text = Templates().render(SimpleNamespace(url=str), "operations/status.html", context)

    assert re.search("<h2>(.*)</h2>", text)[1] == "The region is degraded"
    assert f"Missing replicas: {'at least 3' if missing_count else 'unknown'}." in text


def _problem(summary, severity="warning", cause=""):
    runbook = {"steps": [f"Fix `{summary}`."], "manual": ""}
    fields = {"name": "Alert", "description": "", "node": "", "since_ms": None, "runbook": runbook}
    return fields | {"summary": summary, "severity": severity, "cause": cause}


def test_symptoms_fold_under_their_cause_and_maintenance_is_no_failure():
    def render(state, problems, notices):
        report = {"state": state, "problems": problems, "notices": notices, "unchecked_nodes": []}
        page = SimpleNamespace(url=str)
        return Templates().render(page, "operations/problem_list.html", {"report": report})

    broken = render("degraded", [_problem("cause"), _problem("symptom", cause="cause")], [])
    planned = render("maintenance", [], [_problem("window", "notice")])

    assert re.findall("<h2[^>]*>(.*)</h2>", broken) == ["cause"]
    assert ">symptom</li>" in broken
    assert "<code>cause</code>" in broken
    assert "<code>symptom</code>" not in broken
    assert "Planned maintenance is in progress" in planned
    assert "No problems" not in planned
