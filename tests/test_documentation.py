"""What the documentation names is there: pages, headings, files, commands, settings, metrics.

Whoever renames one of them sees here which pages tell of it.
"""

from __future__ import annotations

import re
import subprocess
import tomllib
from functools import cache
from pathlib import Path
from typing import Any, Final
from urllib.parse import urljoin

import pytest
import typer
import yaml
from typer.core import TyperGroup

from conformance.gate.baseline import read_baseline
from docs import site_redirects
from docs.generators import metrics_page, reference_pages, settings_page
from loadtests.thresholds import read_thresholds
from loadtests.workload_file import load_workload
from rucket.cli.main import app
from rucket.config.sources import _KNOWN_KEYS, load_settings
from rucket.observe.problems.runbooks import RUNBOOKS
from rucket.wire.admin.api import AdminApi
from rucket_platform.proxy.rules import read_rules
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.verify.requirements import read_requirements
from tests.support import log_messages, manual_commands
from tests.support.makefile import make_targets
from tests.support.markdown_text import BLOCK, anchors, prose, sections
from tests.support.transcripts import comparable, steps_of
from tests.unit.fakes import Node

_ROOT: Final = Path(__file__).parent.parent
_SPAN: Final = re.compile(r"`([^`\n]+)`")


def _tracked(*patterns: str) -> dict[str, str]:
    """The texts of files by their names, new files among them."""
    listed = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", *patterns],
        cwd=_ROOT,
        capture_output=True,
        check=True,
        text=True,
    )
    names = [name for name in listed.stdout.split("\0") if name]
    return {name: (_ROOT / name).read_text() for name in names if (_ROOT / name).is_file()}


_PAGES: Final = _tracked("*.md")


def _code(text: str) -> str:
    """What stands as code in a page, and is no file of settings."""
    blocks = [block for _, language, block in BLOCK.findall(text) if language in {"", "sh"}]
    return "\n".join([*_SPAN.findall(prose(text)), *blocks])


def test_links_lead_somewhere() -> None:
    """To a file of the repository, and to a heading in it."""
    broken = []
    for page, text in _PAGES.items():
        for link in re.findall(r"\]\(([^)\s]+)\)", _SPAN.sub("", prose(text))):
            name, _, anchor = link.partition("#")
            target = (_ROOT / page).parent / name if name else _ROOT / page
            if re.match(r"[a-z]+:", link) is None and (
                not target.exists() or (anchor and anchor not in anchors(target.read_text()))
            ):
                broken.append((page, link))

    assert broken == []


def test_files_that_pages_name_exist() -> None:
    """Modules may be named from rucket/, everything else from the root of the repository."""
    files = _tracked("*.py", "*.md", "*.toml", "*.json", "*.yaml", "*.txt")
    folders = {name.split("/")[0] for name in files if "/" in name}
    packages = {name.split("/")[1] for name in files if name.startswith("rucket/")}
    missing = []
    for page, text in _PAGES.items():
        for name in re.findall(r"`([\w.-]+/[\w./-]*)`", prose(text)):
            first = name.split("/")[0]
            is_module = name.endswith(".py") and first in packages
            if (is_module or first in folders) and "NAME" not in name:
                places = [_ROOT / name, _ROOT / "rucket" / name]
                missing += [(page, name)] if not any(place.exists() for place in places) else []

    assert missing == []


def test_pages_that_the_source_names_exist() -> None:
    """Comments, messages and the settings of tools name current pages and headings."""
    sources = _tracked("*.py", "*.toml", "*.yaml", "Makefile", "*.mk", ".ci/run", "*Dockerfile")

    assert [
        (source, page, anchor)
        for source, text in sources.items()
        for page, anchor in re.findall(r"(?<![\w./])(docs/[\w/-]+\.md)(?:#([\w-]+))?", text)
        if not _exists(page, anchor)
    ] == []


def _exists(page: str, anchor: str) -> bool:
    return page in _PAGES and (not anchor or anchor in anchors(_PAGES[page]))


@pytest.mark.parametrize("address", ["guides/jobs.md", "docs/guides/jobs.md"])
def test_the_site_redirects_the_path_that_a_message_names(address, tmp_path):
    site_redirects.on_post_build({"site_dir": tmp_path})

    (url,) = re.findall(r'href="(.*?)"', (tmp_path / address / "index.html").read_text())

    assert urljoin(f"/manual/{address}/", url) == "/manual/guides/jobs/"
    assert not (tmp_path / "guides/jobs/index.html").exists()  # No redirect replaces a page.


def test_commands_that_pages_name_exist() -> None:
    """Targets of the Makefile, and modules that Python runs."""
    targets = make_targets()
    unknown = []
    for page, text in _PAGES.items():
        code = _code(text)
        for target in re.findall(r"^make (?:-s )?([a-z][a-z-]*)", code, re.MULTILINE):
            unknown += [(page, target)] if target not in targets else []
        for module in re.findall(r"python -m ([\w.]+)", code):
            path = module.replace(".", "/")
            places = [_ROOT / path, _ROOT / "platform" / path]
            if (_ROOT / path.split("/")[0]).is_dir() and not any(
                place.with_suffix(".py").exists() or (place / "__main__.py").exists()
                for place in places
            ):
                unknown.append((page, module))

    assert unknown == []


def test_each_command_of_the_pages_on_deployment_is_typed_by_a_test() -> None:
    """Or it is exempt, with the reason; no exemption outlasts its command."""
    shown = {command for _, command in manual_commands.shown()}

    assert manual_commands.untyped() == []
    assert manual_commands.EXEMPT.keys() - shown == set()


def test_rucket_takes_the_options_that_pages_give_it() -> None:
    """Commands below commands as well; what an argument stands for is up to the reader."""
    wrong = []
    root = typer.main.get_command(app)
    subcommand = cache(lambda group, name: group.get_command(None, name))
    for page, text in _PAGES.items():
        for line in re.findall(r"^(?:\S*/)?rucket ([a-z].*)", _code(text), re.MULTILINE):
            if line.endswith(" v1"):  # a label in the derivation of keys
                continue
            command: Any = root
            words = [word.split("|")[0] for word in line.split("#")[0].split()]
            while words and isinstance(command, TyperGroup):
                command = subcommand(command, words.pop(0))
            params = getattr(command, "params", ())
            known = {option for each in params for option in (*each.opts, *each.secondary_opts)}
            options = {word for word in words if word.startswith("-")} - {"--help"}
            wrong += [(page, line)] if command is None or options - known else []

    assert wrong == []


def test_messages_that_pages_explain_are_said() -> None:
    """Where a table explains messages, the server says each of them in these words."""
    source = "".join(_tracked("rucket/*.py").values())
    source = re.sub(r"\"\s*\n\s*f?\"", "", source)  # a message may go over several lines
    table = re.compile(r"^\| (?:[Mm]essage|in the log) \|.*?(?=\n\n|\Z)", re.MULTILINE | re.DOTALL)
    rows = "\n".join(found for text in _PAGES.values() for found in table.findall(text))
    messages = [span for row in rows.splitlines() for span in _SPAN.findall(row.split("|")[1])]

    assert len(messages) > 0
    assert [
        each for each in messages if any(p.strip() not in source for p in each.split("…"))
    ] == []


# These files log the text of an exception. Each entry names a message that the manual must explain.
_LOGGED_EXCEPTIONS: Final = {
    "rucket/daemon/children/child.py": "the data directory … has failed",
    "rucket/recovery/full_recovery.py": "for repair instructions",
    "rucket/store/blobs/packed/compactor.py": "is corrupt",
}


def test_every_error_in_the_log_can_be_found_by_its_text() -> None:
    manual = (text for page, text in _PAGES.items() if page.startswith("docs/"))
    explained = set().union(*map(log_messages.explained_messages, manual))
    logged = log_messages.server_error_messages()

    missing = [
        f"{file}: `{message}`" if message else f"{file}: a message has no fixed text"
        for file, message in sorted(logged)
        if (message or _LOGGED_EXCEPTIONS.get(file)) not in explained
    ]

    assert not missing, "\n".join(["Add these to docs/reference/log-messages.md:", *missing])
    assert {file for file, message in logged if not message} == _LOGGED_EXCEPTIONS.keys()


def test_all_ways_of_logging_an_error_are_recognized() -> None:
    source = """
def report(self, level):
    _logger.error("%s. Device %d is gone. Replace it", error, 1)
    _log.critical(f"cannot open {path}: run `rucket verify`")
    self._logger.exception(str(error))
    _logger.log(logging.ERROR if level else logging.INFO, "found %.0f problems", 1)
    _logger.warning("a warning")
    self._bucket.error("an exception")
"""

    assert list(log_messages.error_messages(source)) == [
        "Device … is gone",
        "cannot open",
        "",
        "found … problems",
    ]


def _section(link: str) -> str:
    page, _, anchor = link.partition("#")
    return sections(_PAGES[page])[anchor]


def test_every_alert_links_to_its_own_numbered_steps() -> None:
    rules = "".join(_tracked("platform/monitoring/alerts.yaml", "infra/charts/*.yaml").values())
    links = re.findall(r"- alert: (\w+)\n.*?(?:runbook: docs/|runbook }})(\S+)", rules, re.DOTALL)

    assert {name for name, _ in links} > {*RUNBOOKS, "RucketPodsAbsent"}
    for name, link in links:
        assert link == f"reference/alerts.md#{name.lower()}"
        assert re.search(r"^1\. .+\n2\. ", _section(f"docs/{link}"), re.MULTILINE), name


def test_every_recovery_procedure_has_a_transcript_that_a_test_runs() -> None:
    recovery = _PAGES["docs/guides/disaster-recovery.md"]
    procedures = sections(recovery[recovery.index("## Cluster procedures") :])
    with_transcripts = {
        f"{page}#{anchor}"
        for page in ("disaster-recovery.md", "backup.md", "troubleshooting.md")
        for anchor, text in sections(_PAGES[f"docs/guides/{page}"]).items()
        if steps_of(text) and f'<a id="{anchor}">' not in _PAGES[f"docs/guides/{page}"]
    }
    tests = "".join(_tracked("tests/functional/*.py").values())

    assert [name for name, text in procedures.items() if text.strip() and not steps_of(text)] == []
    assert with_transcripts - set(re.findall(r'Procedure\(\s*"([^"]+)"', tests)) == set()


@pytest.mark.parametrize(
    ("real", "matches"),
    [
        ("node-3   follower  0  1,204  2027-01-02T03:04:05Z", True),
        ("node-2 follower 10 7 2026-03-01T14:30:00Z", False),
        ("node-2 follower 0 0 2026-03-01T14:30:00Z", False),
        ("node-2 learner 0 7 2026-03-01T14:30:00Z", False),
        ("node-2 follower 0 7 2026-03-01T14:30:00Z\nanother line", False),
    ],
)
def test_a_transcript_fixes_words_and_zeros_but_no_other_values(real: str, matches: bool) -> None:  # noqa: FBT001
    assert (comparable(real) == comparable("node-2 follower 0 7 2026-03-01T14:30:00Z")) is matches


def test_the_changelog_describes_the_current_version() -> None:
    version = tomllib.loads((_ROOT / "pyproject.toml").read_text())["project"]["version"]

    assert re.search(rf"^## {re.escape(version)}\b", _PAGES["CHANGELOG.md"], re.MULTILINE)


def test_settings_that_pages_name_exist() -> None:
    """Each is a section or a field of the server's settings."""
    prefixes = "|".join(key for key in _KNOWN_KEYS if "." not in key)
    named = {
        (page, key)
        for page, text in _PAGES.items()
        for key in re.findall(rf"`((?:{prefixes})\.[a-z_.]+)`", prose(text))
        if not key.endswith(".json")
    }

    assert [pair for pair in named if pair[1] not in _KNOWN_KEYS] == []


def test_metrics_that_pages_name_exist() -> None:
    """`a_{b,c}_d` stands for two metrics, `a{b,c}` for one with two labels."""
    source = "".join(_tracked("rucket/observe/*.py").values())
    source += (_ROOT / "platform/rucket_platform/watch/metrics.py").read_text()
    # The pytest fixtures and the database's tables have the same prefix as the metrics.
    source += (_ROOT / "platform/rucket_platform/fixtures/plugin.py").read_text()
    source += (_ROOT / "rucket/database/postgres/statements.py").read_text()
    named = set()
    for page, text in _PAGES.items():
        pattern = r"\b(rucket_(?!platform)[a-z_]+)(?:\{([a-z_,]+)\}(\w*))?"
        for begin, choices, end in re.findall(pattern, text):
            several = choices.split(",") if begin.endswith("_") else []
            named |= {(page, begin + choice + end) for choice in several} or {(page, begin)}

    assert [pair for pair in named if pair[1].removesuffix("_total") not in source] == []


@pytest.mark.parametrize("page", _PAGES)
def test_configurations_that_a_page_shows_are_valid(page: str, tmp_path: Path) -> None:
    """A server takes each of them as it stands."""
    file = tmp_path / "rucket.toml"
    for _, language, text in BLOCK.findall(_PAGES[page]):
        if language == "toml" and "[[users]]" not in text:  # those are accounts for a proof kit
            file.write_text(text)

            if "[[rule]]" in text:
                read_rules(file)
            elif "[mix]" in text:
                load_workload(str(file), {})
            elif "[total]" in text:
                read_thresholds(file)
            elif "[checks]" in text:
                read_baseline(file)
            elif "[accept]" in text:
                read_requirements(file)
            else:
                load_settings(file, {})


def test_topologies_that_pages_show_are_valid() -> None:
    """`make up` takes each of them as it stands."""
    blocks = [each for text in _PAGES.values() for each in BLOCK.findall(text)]
    for _, language, text in blocks:
        if language == "yaml" and "rucket:topology" in text:
            read_topology(yaml.safe_load(text)["config"]["rucket:topology"])


def test_the_readme_has_the_score_of_the_last_run() -> None:
    """`python -m conformance page` writes the score; who runs it brings the README up to date."""
    score = re.search(r"D1 (\d+ of \d+)", _PAGES["docs/reference/s3-compatibility.md"])

    assert score is not None
    assert score.group(1) in _PAGES["README.md"]


def test_the_page_of_settings_is_what_the_server_obeys() -> None:
    """Where it isn't, `python -m docs.generators.settings_page` writes it anew."""
    assert settings_page.PAGE.read_text() == settings_page.page()


def test_the_page_of_metrics_has_all_that_there_are() -> None:
    """Where it hasn't, `python -m docs.generators.metrics_page` writes it anew."""
    assert metrics_page.PAGE.read_text() == metrics_page.page()


def test_the_generated_references_are_up_to_date() -> None:
    outdated = [
        path.name for path, text in reference_pages.pages().items() if path.read_text() != text
    ]

    assert outdated == [], "run `make docs-pages`"


async def test_the_page_of_the_admin_api_has_each_of_its_requests() -> None:
    """By method and path."""

    there = {
        (method, re.sub(r":\w+}", "}", route.path))
        for route in list(AdminApi(Node().gateway)._application.routes)
        for method in route.methods - {"HEAD"}
    }
    page = _PAGES["docs/reference/admin-api.md"]
    assert set(re.findall(r"`(GET|POST|PUT|PATCH|DELETE) (/_[^`?]*)", page)) == there


@pytest.mark.parametrize("section", settings_page.EXAMPLES)
def test_the_environment_says_the_same_as_the_file(
    section: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Both forms of each example give the same settings, and other ones than the defaults."""
    files = tmp_path / "said.toml", tmp_path / "silent.toml"
    for file, text in zip(files, (settings_page.EXAMPLES[section], ""), strict=True):
        file.write_text(text)
    by_file, by_default = (load_settings(file, {}) for file in files)
    for variable, value in settings_page.environment_of(files[0].read_text()).items():
        monkeypatch.setenv(variable, value)

    by_environment = load_settings(files[1], {})

    assert by_environment == by_file != by_default
