"""`load check`: verifies the objects that an earlier run has kept, and reports the result."""

from __future__ import annotations

import argparse
import json
from contextlib import closing
from dataclasses import asdict, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import TYPE_CHECKING

from rich.console import Console

from loadtests.errors import LoadTestError
from loadtests.manifest.checking import Findings, Thoroughness, check_objects
from loadtests.manifest.entries import Entry, Header, read_manifest
from loadtests.verdict import Judgment, case, with_leftovers
from rucket_platform.clients.pacing import Pacer
from rucket_platform.clients.retries import Retries
from rucket_platform.clients.s3 import Buckets, retrying_client
from rucket_platform.command_line import ExitCode, number
from rucket_platform.errors import PlatformError
from rucket_platform.reports.content import Facts, Items, Outcome, Report, Section
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.reports.junit import junit_xml
from rucket_platform.reports.page import html
from rucket_platform.targets.cleanup import remove_prefix
from rucket_platform.targets.product import identify
from rucket_platform.targets.reachability import checked_target
from rucket_platform.targets.selection import add_options, external_target
from rucket_platform.terminal_text import one_line
from rucket_platform.tools.progress import Progress

if TYPE_CHECKING:
    from rucket_platform.clients.connection import Connection
    from rucket_platform.targets.target import Target

_THOROUGHNESS = Thoroughness(every=8, thread_count=10)
_PRINTED_MAX = 20


def add_check_options(parser: argparse.ArgumentParser) -> None:
    """Add the options of `check`."""
    parser.set_defaults(run=_check)
    parser.add_argument("manifest", metavar="FILE", type=Path, help="file from `run --keep`")
    parser.add_argument(
        "--bucket", metavar="NAME", help="bucket to check, if the objects have been copied to it"
    )
    parser.add_argument(
        "--delete",
        choices=("never", "if-passed", "always"),
        nargs="?",
        default="never",
        const="if-passed",
        help="when to delete the objects afterwards (default: never, or if-passed without a value)",
    )
    parser.add_argument(
        "--report",
        metavar="DIR",
        type=Path,
        default=Path("dist/load-check"),
        help="default: %(default)s",
    )
    parser.add_argument(
        "--max-rate", metavar="N", type=number(0.001, 10_000_000), help="requests per second"
    )
    add_options(parser)


def _check(options: argparse.Namespace) -> int:
    progress = Progress(Console(stderr=True))
    header, entries = read_manifest(options.manifest)
    check_folder(options.report, (options.manifest, options.users))
    bucket, targets = options.bucket or header.bucket, _targets(options, header, progress)
    started = datetime.now(UTC).isoformat(timespec="seconds")
    found: dict[str, Findings] = {}
    for target in targets:
        for url in target.endpoints:
            with (
                progress.step(f"checking {url}", typical_duration="seconds to minutes") as show,
                closing(retrying_client(target.connection(endpoint=url))) as client,
            ):
                found[url] = check_objects(
                    client, bucket, header.prefix, entries, _THOROUGHNESS, show
                )
    judgment = _judge(found, entries)
    lines = [*judgment.problems[:_PRINTED_MAX], f"{judgment.verdict.label}: {judgment.summary}"]
    print(*map(one_line, lines), sep="\n", flush=True)  # noqa: T201 -- a command's output
    facts = {
        "server": identify(targets[0]).product,
        "objects": f"s3://{bucket}/{header.prefix}",
        "written": header.written,
        "checked": started,
    }
    write_folder(options.report, _report_files(judgment, facts, found), (options.manifest,))
    progress.log(f"report: {options.report / 'index.html'}")
    has_passed = judgment.exit_code is ExitCode.PASSED
    deletes = options.delete == "always" or (options.delete == "if-passed" and has_passed)
    if deletes and (problem := _delete(targets[0].connection(), bucket, header, progress)):
        judgment = with_leftovers(judgment, "load check", [problem])
        print(f"{judgment.verdict.label}: {judgment.summary}", flush=True)  # noqa: T201 -- as above
        write_folder(options.report, _report_files(judgment, facts, found), is_update=True)
    return judgment.exit_code


def _targets(options: argparse.Namespace, header: Header, progress: Progress) -> list[Target]:
    urls = [None] if options.endpoint is None else map(str.strip, options.endpoint.split(","))
    targets, pacer = [], Pacer(options.max_rate) if options.max_rate else None
    place = options.bucket or header.bucket, header.prefix
    for url in urls:
        target = external_target(argparse.Namespace(**vars(options) | {"endpoint": url}), progress)
        if target is None:
            # A file must not decide where the user's credentials are sent.
            raise LoadTestError(
                f"pass --endpoint or --stack. The objects were written to {header.target}."
            )
        target = replace(target, pacer=pacer)
        # A missing bucket is lost data, and a stack's nodes are checked even if the first is down.
        targets.append(target if url is None else checked_target(target, *place, Retries()))
    return targets


def _judge(found: dict[str, Findings], entries: list[Entry]) -> Judgment:
    cases = []
    if not any(all(entry.allowed) for entry in entries):
        problem = "the manifest lists no object that must exist, so an empty store would pass"
        cases.append(case("load check", "there are objects to check", [problem], Outcome.ERROR))
    for url, one in found.items():
        place = f" (at {url})" if len(found) > 1 else ""
        for name, problems, outcome in (
            ("all objects are correct", one.wrong, Outcome.FAILED),
            ("the listing is correct", one.listing, Outcome.FAILED),
            ("all objects were checked", one.unchecked, Outcome.ERROR),
        ):
            lines = [f"{' '.join(problem.split())}{place}" for problem in problems]
            cases.append(case("load check", f"{name}{place}", lines, outcome))
    worst = min(found.values(), key=lambda one: (one.correct_count, -len(one.listing)))
    share = f"{worst.correct_count:,} of {len(entries):,}"
    parts = [f"{share} objects and deletions are correct ({worst.size_bytes / 2**20:,.1f} MiB)"]
    parts += [f"{worst.wrong_count:,} are wrong"] * bool(worst.wrong_count)
    parts += [f"{worst.unchecked_count:,} could not be checked"] * bool(worst.unchecked_count)
    parts += ["the listing is wrong"] * any(one.listing for one in found.values())
    return Judgment(f"{', '.join(parts)}.", tuple(cases))


def _report_files(
    judgment: Judgment, facts: dict[str, str], found: dict[str, Findings]
) -> dict[str, str | bytes]:
    sections = (Section("Problems", (Items(judgment.problems),)),) if judgment.problems else ()
    report = Report(
        "Check of kept objects", judgment.verdict, Facts(tuple(facts.items())), sections
    )
    verdict = {"exit_code": int(judgment.exit_code), "summary": judgment.summary}
    endpoints = {url: asdict(findings) for url, findings in found.items()}
    return {
        "index.html": html(report),
        "results.json": json.dumps({"verdict": verdict, **facts, "endpoints": endpoints}, indent=1),
        "junit.xml": junit_xml(judgment.cases),
    }


def _delete(connection: Connection, bucket: str, header: Header, progress: Progress) -> str:
    """Delete the objects, and describe what is left behind."""
    if remainder := remove_prefix(connection, bucket, header.prefix):
        progress.log(remainder.text)
        return remainder.text if remainder.has_objects or remainder.has_versions else ""
    progress.log(f"deleted s3://{bucket}/{header.prefix}")
    # A run names its bucket after its prefix, so an edited file cannot select the user's bucket.
    is_runs_bucket = bucket == header.bucket and f"/{header.prefix}".endswith(f"/rucket-{bucket}/")
    if header.owns_bucket and is_runs_bucket:
        try:
            with Buckets(connection, retries=Retries()) as buckets:
                buckets.delete(bucket, force=False)
        except PlatformError as error:
            progress.log(problem := f"bucket {bucket} was not deleted: {error.__cause__}")
            return problem
    return ""
