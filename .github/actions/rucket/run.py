"""Starts Rucket or runs a gate in a GitHub job, and writes the job summary.

The script runs before Rucket is installed, so it uses only the standard library.
"""

from __future__ import annotations

import html
import os
import secrets
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections import deque
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException
from pathlib import Path
from xml.etree import ElementTree as ET

_REPOSITORY = Path(__file__).resolve().parents[3]
_HOST = "127.0.0.1"
_GATES = ("verify", "gate", "conformance", "load", "chaos")
_VERDICTS = {0: "passed", 1: "failed"}
_EXIT_UNCHECKED = 2
_START_TIMEOUT_S = 60
# GitHub drops a summary that exceeds 1 MiB.
_ROWS_MAX = 50
_SUMMARY_LENGTH_MAX = 200_000
_TEXT_LENGTH_MAX = 500


class ActionError(Exception):
    """The action cannot do what was requested."""


def main() -> int:
    """Run the command that the inputs select, and return the step's exit code."""
    command = _input("command")
    try:
        if command not in {"start", *_GATES}:
            raise ActionError(f"`command` must be start, {', '.join(_GATES)}, but is {command!r}.")  # noqa: TRY301
        directory = Path(tempfile.mkdtemp(prefix="rucket-", dir=os.environ["RUNNER_TEMP"]))
        code = _start(directory) if command == "start" else _gate(command, directory)
    except (ActionError, OSError, subprocess.CalledProcessError) as error:
        message = str(error).replace("%", "%25").replace("\r", "%0D").replace("\n", "%0A")
        print(f"::error title=Rucket::{message}")
        _summarize("Rucket could not run", _verbatim(str(error).splitlines()))
        code = _EXIT_UNCHECKED
    _set("GITHUB_OUTPUT", {"exit-code": code})
    return code


def _input(name: str) -> str:
    return os.environ.get(f"INPUT_{name.upper()}", "").strip()


def _arguments() -> list[str]:
    try:
        return shlex.split(_input("arguments"))
    except ValueError as error:
        raise ActionError(f"`arguments` cannot be split into words: {error}.") from None


def _executable(name: str, extras: str = "") -> str:
    """Install the release that contains this action, unless the job has already done so."""
    if _input("install") == "false":
        if found := shutil.which(name):
            return found
        raise ActionError(f"{name} is not on PATH. Install Rucket, or remove `install: false`.")
    if _input("install") != "true":
        raise ActionError("`install` must be true or false.")
    # Separate environments keep pip from replacing the files of a running server.
    environment = Path(os.environ["RUNNER_TEMP"]) / f"{name}-{_REPOSITORY.name}-environment"
    executable = environment / "bin" / name
    if not executable.exists():
        subprocess.run([sys.executable, "-m", "venv", environment], check=True)
        pip = [str(environment / "bin" / "python"), "-m", "pip", "--disable-pip-version-check"]
        subprocess.run([*pip, "install", "--quiet", f"{_REPOSITORY}{extras}"], check=True)
    return str(executable)


def _start(directory: Path) -> int:
    if _input("endpoint") or _input("stack"):
        raise ActionError("`endpoint` and `stack` apply only to gates. Set `command: verify`.")
    command = [_executable("rucket"), "serve", "--data-dir", str(directory / "data"), *_arguments()]
    port, secret = _free_port(), secrets.token_hex(20)
    region = os.environ.get("RUCKET__SERVER__REGION", "us-east-1")
    print(f"::add-mask::{secret}", flush=True)
    log = directory / "server.log"
    with log.open("wb") as output:
        # The runner stops the server at the end of the job.
        server = subprocess.Popen(
            [*command, "--bind", f"{_HOST}:{port}"],
            env={
                "RUCKET__METRICS__ENABLED": "false",
                **os.environ,
                "RUCKET__SERVER__REGION": region,
                "RUCKET__AUTH__ACCESS_KEY": "rucket",
                "RUCKET__AUTH__SECRET_KEY": secret,
            },
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
    deadline_s = time.monotonic() + _START_TIMEOUT_S
    while not _is_ready(port):
        if server.poll() is not None or time.monotonic() > deadline_s:
            server.kill()
            raise ActionError(f"The server did not start:\n{log.read_text('utf-8')[-2000:]}")
        time.sleep(0.1)
    endpoint = f"http://{_HOST}:{port}"
    variables: dict[str, object] = {
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_ACCESS_KEY_ID": "rucket",
        "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_REGION": region,
        "AWS_DEFAULT_REGION": region,
    }
    # An earlier step may have configured another store.
    overrides = {"AWS_SESSION_TOKEN": "", "AWS_ENDPOINT_URL_S3": endpoint}
    _set("GITHUB_ENV", variables | {key: overrides[key] for key in overrides if key in os.environ})
    _set("GITHUB_OUTPUT", {"endpoint": endpoint, "pid": server.pid})
    rows = [["Endpoint", endpoint], ["Log", str(log)], ["Variables", ", ".join(variables)]]
    _summarize("Rucket is running", _table(["Item", "Value"], rows))
    return 0


def _free_port() -> int:
    """Bind the port first, so that another server on it is not mistaken for Rucket."""
    try:
        with socket.create_server((_HOST, int(_input("port")))) as listener:
            return int(listener.getsockname()[1])
    except (ValueError, OverflowError, OSError) as error:
        raise ActionError(f"Cannot use `port` {_input('port')!r}: {error}") from None


def _is_ready(port: int) -> bool:
    with suppress(OSError, HTTPException), closing(HTTPConnection(_HOST, port, 2)) as connection:
        connection.request("GET", "/minio/health/ready")
        return connection.getresponse().status == HTTPStatus.OK
    return False


def _gate(name: str, directory: Path) -> int:
    arguments = _arguments()
    target = [f"--{key}={_input(key)}" for key in ("endpoint", "stack") if _input(key)]
    if len(target) != 1:
        # With an empty variable, the kits would test a temporary server instead, and pass.
        raise ActionError("A gate needs either `endpoint` or `stack`.")
    if any(word.partition("=")[0] == "--report" for word in arguments):
        raise ActionError("Remove --report from `arguments`, and use the output `report`.")
    rucketctl, report = _executable("rucketctl", "[kits]"), directory / "report"
    if _input("stack"):
        subprocess.run([rucketctl, "tools"], check=True)
    command = [rucketctl, name] if name == "verify" else [rucketctl, name, "run"]
    code, last_lines = _run([*command, *arguments, *target, f"--report={report}"])
    tables = []
    if (report / "junit.xml").exists():
        _set("GITHUB_OUTPUT", {"report": report})
        tables = _result_tables(report / "junit.xml")
        if name == "gate":
            tables = [(report / "summary.md").read_text("utf-8")[:_SUMMARY_LENGTH_MAX]]
    elif code == 0:
        raise ActionError(f"`rucketctl {name}` wrote no report, so nothing was checked.")
    output = f"<details><summary>End of the output</summary>{_verbatim(last_lines)}</details>"
    _summarize(f"Rucket {name}: {_VERDICTS.get(code, 'incomplete')}", *tables, output)
    return code if code in _VERDICTS else _EXIT_UNCHECKED


def _run(command: list[str]) -> tuple[int, list[str]]:
    """Show a command's output, and return its exit code and last lines."""
    # The output quotes the store's responses, which must not act as workflow commands.
    token = secrets.token_hex(16)
    last_lines: deque[str] = deque(maxlen=_ROWS_MAX)
    with subprocess.Popen(
        command,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        errors="replace",
    ) as process:
        assert process.stdout is not None
        # The runner signals only this process when a job is cancelled, but the gate must clean up.
        for number in (signal.SIGINT, signal.SIGTERM):
            signal.signal(number, lambda received, _: process.send_signal(received))
        print(f"::stop-commands::{token}")
        for line in process.stdout:
            last_lines.append(line.rstrip())
            print(last_lines[-1], flush=True)
    print(f"::{token}::")
    return process.returncode, list(last_lines)


def _result_tables(junit: Path) -> list[str]:
    counts, problems = [], []
    for suite in ET.parse(junit).iter("testsuite"):
        name = suite.get("name", "")
        others = [int(suite.get(key, 0)) for key in ("failures", "errors", "skipped")]
        counts.append([name, *map(str, (int(suite.get("tests", 0)) - sum(others), *others))])
        problems += [
            [f"{name}: {case.get('name')}", result.get("message", "")]
            for case in suite.iter("testcase")
            for result in case
            if result.tag in {"failure", "error"}
        ]
    totals = _table(["Group", "Passed", "Failed", "Errors", "Skipped"], counts)
    return [_table(["Check", "Problem"], problems), totals] if problems else [totals]


def _escape(text: str) -> str:
    """Escape text for an HTML block, in which Markdown is inactive until the next blank line."""
    return html.escape(" ".join(text[:_TEXT_LENGTH_MAX].splitlines()))


def _table(columns: list[str], rows: list[list[str]]) -> str:
    if len(rows) > _ROWS_MAX:
        rows = [*rows[:_ROWS_MAX], [f"The report has {len(rows) - _ROWS_MAX} more rows."]]
    lines = ["".join(f"<th>{column}</th>" for column in columns)]
    lines += ["".join(f"<td>{_escape(cell)}</td>" for cell in row) for row in rows]
    return f"<table><tr>{'</tr><tr>'.join(lines)}</tr></table>"


def _verbatim(lines: list[str]) -> str:
    return f"<pre>{'&#10;'.join(map(_escape, lines))}</pre>"


def _summarize(title: str, *blocks: str) -> None:
    _append("GITHUB_STEP_SUMMARY", "\n\n".join([f"### {title}", *blocks, ""]))


def _set(file_variable: str, values: dict[str, object]) -> None:
    end = secrets.token_hex(16)
    _append(file_variable, "".join(f"{key}<<{end}\n{values[key]}\n{end}\n" for key in values))


def _append(file_variable: str, text: str) -> None:
    with Path(os.environ[file_variable]).open("a", encoding="utf-8") as file:
        file.write(text)


if __name__ == "__main__":
    sys.exit(main())
