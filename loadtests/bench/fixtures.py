"""Compare the pytest fixtures with moto's server: startup, setup per test, and requests."""

import argparse
import json
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import median

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.program import Benchmark, log
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.servers.deployment import LOOPBACK, READY_TIMEOUT_S, Server, create_homes
from rucket_platform.reports.content import Verdict
from rucket_platform.substrates.ports import find_free

STARTUP_RATIO_MAX = 2
SETUP_MS_MAX = 30
_REQUESTS = ("PUT", "GET", "LIST")
_COLUMNS = ("Startup", "Setup", "Teardown", *_REQUESTS)
_TESTS = {"Rucket": "test_direct", "Rucket with the proxy": "test_proxied", "moto": "test_moto"}


def measure(options: argparse.Namespace, folder: Path) -> Result:
    """Run alternating pytest sessions, and compare their median timings."""
    if options.moto and not shutil.which(options.moto.absolute()):
        raise EndpointError(f"--moto {options.moto} does not exist or is not executable")
    samples = {name: defaultdict[str, list[float]](list) for name in _TESTS}
    if options.moto is None:
        del samples["moto"]
    for number in range(options.rounds):
        log(f"round {number + 1} of {options.rounds}")
        for name, timings in samples.items():
            for column, values in _run_session(_TESTS[name], options.moto, folder).items():
                timings[column] += values
    medians = {
        name: {column: median(timings[column]) for column in _COLUMNS}
        for name, timings in samples.items()
    }
    table = table_of("Median, ms", ({"Server": name, **row} for name, row in medians.items()))
    if missed := missed_targets(medians):
        verdict = Verdict(passed=False, sentence=f"Missed targets: {'; '.join(missed)}.")
    elif options.moto:
        verdict = Verdict(passed=True, sentence="The startup, setup and request targets were met.")
    else:
        verdict = Verdict(None, "The setup target was met. The other targets need --moto.")
    return Result("pytest fixtures", [table], verdict, data=medians, exit_code=int(bool(missed)))


def missed_targets(medians_ms: Mapping[str, Mapping[str, float]]) -> list[str]:
    """Describe each of Rucket's timings that is not below its limit."""
    limits: dict[str, float] = {"Setup": SETUP_MS_MAX}
    if moto := medians_ms.get("moto"):
        limits["Startup"] = STARTUP_RATIO_MAX * moto["Startup"]
        limits |= {request: moto[request] for request in _REQUESTS}
    return [
        f"{column} of {name} took {row[column]:.1f} ms (limit {limit:.1f} ms)"
        for name, row in medians_ms.items()
        for column, limit in limits.items()
        if name != "moto" and row[column] >= limit
    ]


def _run_session(test: str, moto: Path | None, folder: Path) -> dict[str, list[float]]:
    (home,) = create_homes(folder, 1)
    shutil.copy(Path(__file__).with_name("fixture_session.py"), home / "test_session.py")
    (home / "pytest.ini").touch()
    session = Server(
        [sys.executable, "-m", "pytest", "-xq", "-p", "rucket", f"test_session.py::{test}"],
        home,
        {
            "AWS_EC2_METADATA_DISABLED": "true",
            "MOTO_PORT": str(find_free(LOOPBACK, 1)[0]),
            "MOTO_PROGRAM": str(moto.absolute() if moto else ""),
            "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1",
            "TMPDIR": str(home),
        },
    )
    try:
        session.launch()
        assert session.process is not None
        if session.process.wait(READY_TIMEOUT_S) != 0:
            raise EndpointError(f"{test} failed. Its output ends with:\n{session.log_tail()}")
    except subprocess.TimeoutExpired:
        raise EndpointError(f"{test} did not finish within {READY_TIMEOUT_S:g} s") from None
    finally:
        session.kill()
    return dict(json.loads((home / "timings.json").read_text()))


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark. The exit code is 1 if a target is missed."""
    parser = Benchmark("loadtests.bench.fixtures", __doc__)
    parser.add_path("--moto", "FILE", "the moto_server executable from moto[server]")
    parser.add_count("--rounds", 3, "number of pytest sessions for each server")
    return parser.run(measure, arguments)


if __name__ == "__main__":
    sys.exit(main())
