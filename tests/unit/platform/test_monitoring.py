"""platform/monitoring: alert rules and dashboards, beside the metrics that the server has."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from collections import Counter
from typing import TYPE_CHECKING, Any, Final

import pytest
import yaml

from docs.generators import metrics_page
from rucket_platform.watch.metrics import Metrics
from tests.support.markdown_text import anchors
from tests.support.paths import REPOSITORY

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

_MONITORING: Final = REPOSITORY / "platform" / "monitoring"
_DASHBOARDS: Final = {
    path.name: json.loads(path.read_text()) for path in (_MONITORING / "dashboards").glob("*.json")
}
_TARGET_LABELS: Final = {"region", "node", "instance", "job"}


def _read(name: str) -> dict[str, Any]:
    read: dict[str, Any] = yaml.safe_load((_MONITORING / name).read_text())
    return read


def _alerts() -> list[dict[str, Any]]:
    return [rule for group in _read("alerts.yaml")["groups"] for rule in group["rules"]]


def _panels() -> Iterator[tuple[str, dict[str, Any]]]:
    """All that ask something, with the names of their dashboards."""
    for name, dashboard in _DASHBOARDS.items():
        for panel in dashboard["panels"]:
            if panel["type"] != "row":
                yield f"{name}: {panel['title']}", panel


def _queries() -> list[tuple[str, str]]:
    """All expressions, with where they stand."""
    asked = [(alert["alert"], alert["expr"]) for alert in _alerts()]
    return asked + [
        (where, target["expr"]) for where, panel in _panels() for target in panel["targets"]
    ]


def _known() -> dict[str, set[str]]:
    """The labels of each series, by its name, as Prometheus keeps them."""
    known = {}
    for metric in metrics_page.metrics():
        own = {f"exported_{label}" if label in _TARGET_LABELS else label for label in metric.labels}
        if metric.kind == "distribution":
            known[f"{metric.name}_bucket"] = own | _TARGET_LABELS | {"le"}
            known[f"{metric.name}_sum"] = known[f"{metric.name}_count"] = own | _TARGET_LABELS
        else:
            known[metric.name] = own | _TARGET_LABELS
    for name, collector in Metrics().registry._names_to_collectors.items():
        known[name] = set(collector._labelnames)
    return known


def test_queries_name_metrics_and_labels_that_exist() -> None:
    """A slip would make an alert that never fires, or an empty panel."""
    known = _known()
    wrong = []
    for where, query in _queries():
        for name, matchers in re.findall(r"\b(rucket_\w+)(?:\{([^}]*)\})?", query):
            labels = set(re.findall(r"(\w+)\s*(?:=~|!~|!=|=)", matchers or ""))
            if name not in known or labels - known[name]:
                wrong.append((where, name, labels - known.get(name, set())))

    assert wrong == []


def test_each_alert_says_what_is_wrong_and_where_to_read_on() -> None:
    """By a severity, two sentences, and a section of the documentation that exists."""
    wrong = []
    for alert in _alerts():
        notes = alert["annotations"]
        page, _, anchor = notes["runbook"].partition("#")
        is_there = (REPOSITORY / page).is_file() and anchor in anchors(
            (REPOSITORY / page).read_text()
        )
        is_whole = alert["labels"]["severity"] in {"critical", "warning"} and notes["description"]
        if not (is_there and is_whole and re.match("[A-Z]", notes["summary"])):
            wrong.append((alert["alert"], notes["runbook"]))

    assert wrong == []


def test_each_alert_is_tried() -> None:
    """In the files for promtool, where it has to fire."""
    names = Counter(alert["alert"] for alert in _alerts())
    tried = {
        name
        for path in _MONITORING.glob("*_test.yaml")
        for name in re.findall(r'alertname="(\w+)"', path.read_text())
    }

    assert (set(names), max(names.values())) == (tried, 1)


def test_the_example_scrapes_with_the_labels_that_rules_need() -> None:
    """`job`, `region` and `node`."""
    (job,) = _read("prometheus.yaml")["scrape_configs"]

    assert job["job_name"] == "rucket"
    assert {frozenset(each["labels"]) for each in job["static_configs"]} == {
        frozenset({"region", "node"})
    }


def test_dashboards_can_be_loaded_into_any_grafana() -> None:
    """They ask the data source that is chosen there, and replace no other dashboard."""
    wrong = [
        where
        for where, panel in _panels()
        for asked in [panel, *panel["targets"]]
        if asked["datasource"] != {"type": "prometheus", "uid": "${datasource}"}
    ]

    assert wrong == []
    assert {name: each["uid"] for name, each in _DASHBOARDS.items()} == {
        f"{name}.json": f"rucket-{name}" for name in ("fleet", "region", "node", "replication")
    }
    for dashboard in _DASHBOARDS.values():
        variables = {each["name"]: each["type"] for each in dashboard["templating"]["list"]}
        used = set(re.findall(r"\$\{?([a-z]+)", json.dumps(dashboard)))
        assert variables["datasource"] == "datasource"
        assert used == set(variables)


def test_panels_say_what_they_answer_and_in_which_unit() -> None:
    """Each has a place of its own, too."""
    assert [
        where
        for where, panel in _panels()
        if not (panel["description"] and panel["fieldConfig"]["defaults"]["unit"])
    ] == []
    for name, dashboard in _DASHBOARDS.items():
        places = Counter(
            (column, row)
            for place in (panel["gridPos"] for panel in dashboard["panels"])
            for column in range(place["x"], place["x"] + place["w"])
            for row in range(place["y"], place["y"] + place["h"])
        )
        assert (name, max(places.values()), max(column for column, _ in places)) == (name, 1, 23)


_needs_promtool = pytest.mark.skipif(
    shutil.which("promtool") is None, reason="promtool isn't installed"
)


@_needs_promtool
def test_prometheus_understands_the_queries_of_dashboards(tmp_path: Path) -> None:
    """Read as rules, with values in place of Grafana's variables."""
    queries = [
        re.sub(r"\$\w+", "any", target["expr"].replace("$__rate_interval", "1m"))
        for _, panel in _panels()
        for target in panel["targets"]
    ]
    rules = [{"record": f"query_{at}", "expr": query} for at, query in enumerate(queries)]
    file = tmp_path / "queries.yaml"
    file.write_text(json.dumps({"groups": [{"name": "queries", "rules": rules}]}))

    done = subprocess.run(
        ["promtool", "check", "rules", file], check=False, capture_output=True, text=True
    )

    assert done.returncode == 0, done.stdout + done.stderr


@_needs_promtool
def test_a_node_that_is_not_ready_adds_no_failed_requests(tmp_path: Path) -> None:
    """Health checks, which it answers 503, may be many more than the requests of clients."""
    (panel,) = [panel for where, panel in _panels() if where == "fleet.json: Failed requests"]
    rises = {("Health", 503): 600, ("GetObject", 200): 180, ("GetObject", 500): 60}
    series = [
        {
            "series": f'rucket_requests_total{{region="eu", operation="{name}", status="{code}"}}',
            "values": f"0+{rise}x10",
        }
        for (name, code), rise in rises.items()
    ]
    expected = {
        "expr": panel["targets"][0]["expr"].replace("$__rate_interval", "5m"),
        "eval_time": "10m",
        "exp_samples": [{"labels": '{region="eu"}', "value": 0.25}],
    }
    test = {"interval": "1m", "input_series": series, "promql_expr_test": [expected]}
    file = tmp_path / "test.yaml"
    file.write_text(json.dumps({"tests": [test]}))

    done = subprocess.run(
        ["promtool", "test", "rules", file], check=False, capture_output=True, text=True
    )

    assert done.returncode == 0, done.stdout + done.stderr


@_needs_promtool
def test_alerts_fire_when_they_should_and_are_quiet_otherwise() -> None:
    """As Prometheus itself computes them."""
    done = subprocess.run(
        ["make", "monitoring-test"], cwd=REPOSITORY, check=False, capture_output=True, text=True
    )

    assert done.returncode == 0, done.stdout + done.stderr
