"""`rucketctl rehearse`."""

from __future__ import annotations

import argparse
import json
import os
import re
import shlex
import sys
from pathlib import Path
from typing import TYPE_CHECKING

import msgspec

from rucket_platform.command_line import ExitCode, run_command
from rucket_platform.errors import PlatformError
from rucket_platform.rehearse.outcome import Outcome, describe
from rucket_platform.rehearse.scratch_server import rehearse_region
from rucket_platform.rehearse.secrets_file import read_secrets

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.rehearse.secrets_file import SavedRegion, SavedSecrets

_UNITS_S = {"s": 1, "m": 60, "h": 3600, "d": 86_400}
_DISK_TEMPORARY = "/var/tmp"


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command and return its exit code."""
    return run_command(_parser(), arguments)


def _run(options: argparse.Namespace) -> ExitCode:
    secrets = read_secrets(options.file)
    regions = _select_regions(secrets, options)
    if options.key_file is not None:
        regions = _with_key_file(regions, options.key_file)
    if options.write_settings is not None:
        (region,) = regions.values()
        _write_settings(region, options)
        return ExitCode.PASSED
    reports = {}
    for name, region in regions.items():
        outcome = _rehearse(region, options)
        reports[name] = {"status": outcome.status, **msgspec.to_builtins(outcome)}
        if not options.json:
            sys.stdout.write(describe(name, outcome))
            sys.stdout.flush()
    omitted = [] if options.region else [name for name in secrets.regions if name not in regions]
    if options.json:
        report = {"stack": secrets.stack, "regions": reports, "regions_without_backup": omitted}
        sys.stdout.write(json.dumps(report, indent=2) + "\n")
    else:
        sys.stdout.writelines(
            f"{name}: not checked, because it has no backup\n" for name in omitted
        )
    accepted = {"passed"} if options.strict else {"passed", "incomplete"}
    has_passed = all(each["status"] in accepted for each in reports.values())
    return ExitCode.PASSED if has_passed else ExitCode.FAILED


def _rehearse(region: SavedRegion, options: argparse.Namespace) -> Outcome:
    if region.key_file and options.key_file is None:
        problem = (
            f"the master keys are in {region.key_file} on the nodes, and not in the secrets file. "
            "Pass your saved copy of that file with --key-file"
        )
        return Outcome([problem])
    sys.stderr.write(f"restoring {region.backup_target} in {options.scratch_dir} …\n")
    flags = ["--allow-empty"] if options.allow_empty else []
    if options.max_age is not None:
        flags.append(f"--max-age={options.max_age:f}s")
    return rehearse_region(region, options.backup, options.scratch_dir, flags)


def _with_key_file(regions: dict[str, SavedRegion], copy: Path) -> dict[str, SavedRegion]:
    """Replace the nodes' key files, which would be lost with the nodes, with the saved copy."""
    originals = [Path(each.key_file) for each in regions.values() if each.key_file]
    if not originals:
        raise PlatformError("no selected region has a key_file. Remove --key-file.")
    if not copy.is_file():
        raise PlatformError(f"--key-file {copy} is not a file. Pass your saved copy of the keys.")
    if any(os.path.exists(each) and copy.samefile(each) for each in originals):  # noqa: PTH110 -- Path.exists raises if access is denied
        raise PlatformError(
            f"{copy} is the key_file that the nodes use, so it does not prove that the keys are "
            "saved. Pass a copy from the place where you keep your secrets."
        )
    return {name: each.with_key_file(copy.absolute()) for name, each in regions.items()}


def _select_regions(secrets: SavedSecrets, options: argparse.Namespace) -> dict[str, SavedRegion]:
    available = {name: each for name, each in secrets.regions.items() if each.backup_target}
    if not available:
        raise PlatformError(
            f"no region in {options.file} has a backup target. Add backups to the stack, deploy "
            "it, and run `rucketctl secrets` again."
        )
    names, choices = options.region or list(available), ", ".join(available)
    if unknown := [name for name in names if name not in available]:
        raise PlatformError(
            f"{options.file} has no backup target for a region named {unknown[0]}. Choose from: "
            f"{choices}."
        )
    if len(names) > 1 and (options.backup or options.write_settings):
        raise PlatformError(
            f"--backup and --write-settings need one --region. Choose from: {choices}."
        )
    return {name: available[name] for name in names}


def _write_settings(region: SavedRegion, options: argparse.Namespace) -> None:
    if options.json or options.strict or options.allow_empty or options.max_age is not None:
        raise PlatformError(
            "--write-settings runs no rehearsal. Remove --json, --strict, --allow-empty and "
            "--max-age."
        )
    path = str(options.write_settings)
    try:
        descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    except OSError as error:
        raise PlatformError(
            f"cannot create {path}: {error.strerror}. Choose another path."
        ) from error
    with os.fdopen(descriptor, "w", encoding="utf-8") as file:
        file.write(region.restore_settings())
    shared = ["-c", path, "-d", "DATA_DIR"]
    choice = ["--backup", options.backup] if options.backup else []
    sys.stdout.write(
        f"wrote {path}. Start an empty server, and restore the backup while the server runs:\n"
        f"  {shlex.join(['rucket', 'serve', *shared])}\n"
        f"  {shlex.join(['rucket', 'restore', region.backup_target, *shared, *choice])}\n"
    )


def _age_s(text: str) -> float:
    found = re.fullmatch(r"([0-9]{1,8}(?:\.[0-9]+)?)([smhd])", text)
    if found is None:
        raise argparse.ArgumentTypeError("expected a duration such as 90m, 26h or 7d")
    return float(found[1]) * _UNITS_S[found[2]]


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="rucketctl rehearse",
        description=(
            "Restore backups into an isolated scratch server on this machine, and verify every "
            "object version. This uses only FILE and the backups, and changes neither."
        ),
        epilog="Exit codes: 0 if nothing failed, 1 if a rehearsal failed, 2 for invalid input.",
    )
    parser.set_defaults(run=_run)
    add = parser.add_argument
    add("file", type=Path, metavar="FILE", help="the file that `rucketctl secrets` has written")
    add(
        "--region",
        action="append",
        metavar="NAME",
        help="a region to rehearse; can be repeated (default: each region that has backups)",
    )
    add("--backup", default="", metavar="NAME", help="the backup to restore (default: the newest)")
    add(
        "--max-age",
        type=_age_s,
        metavar="AGE",
        help=(
            "fail if the backup is older, such as 26h (default: twice the backup interval, or no "
            "limit with --backup)"
        ),
    )
    add("--allow-empty", action="store_true", help="accept a backup that has no objects")
    add(
        "--key-file",
        type=Path,
        metavar="PATH",
        help="your saved copy of the nodes' storage.encryption.key_file",
    )
    add(
        "--scratch-dir",
        type=Path,
        default=Path(os.environ.get("TMPDIR") or _DISK_TEMPORARY),
        metavar="DIR",
        help=f"where to keep the temporary data (default: $TMPDIR or {_DISK_TEMPORARY})",
    )
    add(
        "--strict",
        action="store_true",
        help="fail if a backup has no objects, or has versions that cannot be checked",
    )
    add("--json", action="store_true", help="print the report as JSON")
    add(
        "--write-settings",
        type=Path,
        metavar="PATH",
        help="instead of rehearsing, write a region's rucket.toml for a real restore",
    )
    return parser


if __name__ == "__main__":
    sys.exit(main())
