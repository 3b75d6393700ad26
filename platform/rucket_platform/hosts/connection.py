"""Sends requests to the agent on a host through the system's OpenSSH.

Everything that works in a terminal therefore works here: `~/.ssh/config`, SSH agents, jump hosts,
hardware keys and known hosts. Set `RUCKET_SSH` to use a different command, such as `ssh -F FILE`.
The connection to each host stays open for a minute and is reused.
"""

from __future__ import annotations

import hashlib
import json
import os
import random
import select
import shlex
import shutil
import subprocess
import tempfile
import threading
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, cast

from rucket_platform.errors import HostKeyUnknown, HostOff, HostUnreachable, SubstrateError
from rucket_platform.hosts import bundle
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.agent.layout import PYTHON_IMAGE
from rucket_platform.hosts.agent.machine import LISTENING
from rucket_platform.hosts.python_image import image_archive

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.hosts.agent.messages import Operation
    from rucket_platform.topology import Host

_PORT = 22
_CONNECTION_FAILED = 255
_KEY_ALIAS = "rucket-host"
_KEY_PROBLEMS = ("Host key verification failed", "host key is known", "IDENTIFICATION HAS CHANGED")
_NO_PYTHON, _NO_IMAGE, _WRONG_IMAGE = 93, 94, 95
_OPTIONS = (
    *("BatchMode=yes", "StrictHostKeyChecking=yes", "ConnectTimeout=10"),
    *("ServerAliveInterval=5", "ServerAliveCountMax=3", "LogLevel=ERROR"),
    *("ControlMaster=auto", "ControlPersist=60"),
)
# By default, sshd drops connections while ten others are still logging in (MaxStartups). All
# connections may pass through one jump host.
_LOGINS = threading.BoundedSemaphore(6)
_LOGIN_WAIT_S = 30.0
_RETRY_DELAYS_S = (0.5, 1.0, 2.0, 4.0)
_DROPPED_LOGINS = (
    *("kex_exchange_identification", "ssh_exchange_identification", "Exceeded MaxStartups"),
    *("Connection closed by", "Connection reset by", "Session open refused by peer"),
)
# Standard input carries the length of the program and then the program.
_BOOTSTRAP = (
    "import sys; f=sys.stdin.buffer; exec(compile(f.read(int(f.readline())), 'rucket', 'exec'))"
)
# Search only system directories, because the server's user must be able to run this Python. The
# first output, an empty line, reports that the login has succeeded.
_FIND_RUNTIME = """
echo
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
fits="import sys; sys.exit(sys.version_info < (3, 15))"
[ "$(id -u)" = 0 ] && sudo= || sudo="sudo -n"
python= engine=
for name in $PYTHONS; do
    python=$(command -v $name) && "$python" -c "$fits" && break
    python=
done
[ -n "$python" ] || for name in $ENGINES; do
    command -v $name >/dev/null && engine=$name && break
done
"""
_PYTHONS = "python3 python3.15"
_ENGINES = "podman docker"
_RUN_AGENT = f"""
[ -z "$python" ] || exec $sudo "$python" -IBc "$0"
[ -n "$engine" ] || exit {_NO_PYTHON}
$sudo $engine image inspect {PYTHON_IMAGE} >/dev/null 2>&1 || {{ uname -m; exit {_NO_IMAGE}; }}
exec $sudo $engine run --rm --interactive --pull=never --log-driver=none --entrypoint=python3 \\
    --privileged --network=host --userns=host --pid=host --cgroupns=host \\
    --env=RUCKET_ENGINE=$engine \\
    {PYTHON_IMAGE} -IBc "$0"
"""
_LOAD_IMAGE = f"""
said=$($sudo $engine load) || exit 1
image=$(echo "$said" | sed -n 's/^Loaded image[^:]*: *//p' | sed 's/,.*//' | tail -n 1)
$sudo $engine run --rm --pull=never --network=none --entrypoint=python3 "$image" -c "$fits" \\
    || exit {_WRONG_IMAGE}
$sudo $engine tag "$image" {PYTHON_IMAGE}
"""


def call[Request, Response](
    host: Host,
    operation: Operation[Request, Response],
    request: Request,
    content: Path | None = None,
) -> Response:
    """Run an agent operation on a host.

    Args:
        host: The host to run the operation on.
        operation: An operation from `agent/messages.py`.
        request: The operation's arguments.
        content: A file to send after the request.

    Raises:
        HostUnreachable: The host did not respond, or refused the login.
        HostKeyUnknown: The host's key is unknown or has changed.
        SubstrateError: The operation failed. The message names the host and gives the reason.
    """
    payload = _encode(operation, request)
    code, out, errors = _exchange(host, _RUN_AGENT, payload, content)
    if code == _NO_IMAGE:
        _load_python_image(host, machine=out.decode().split()[-1])
        code, out, errors = _exchange(host, _RUN_AGENT, payload, content)
    return cast("Response", _parse_response(host, code, out, errors))


@contextmanager
def listening(host: Host, ports: list[int]) -> Iterator[None]:
    """Listen on the given host ports for the duration of the block.

    Raises:
        HostUnreachable: As for `call`.
        SubstrateError: As for `call`.
    """
    request: messages.ListenRequest = {"ports": ports}
    with _session(
        host, _RUN_AGENT, _encode(messages.LISTEN, request), is_complete=False
    ) as session:
        process, errors = session
        assert process.stdout is not None
        out = b""
        for line in process.stdout:
            if line.strip() == LISTENING.encode():
                break
            out += line
        else:
            _parse_response(host, process.wait(), out, errors.lines())
        try:
            yield
        finally:
            _finish(process)


def command(host: Host) -> list[str]:
    """Return the `ssh` command with which a user would log in to the host."""
    words = shlex.split(os.environ.get("RUCKET_SSH") or "ssh")
    if host.port is not None:
        words += ["-p", str(host.port)]
    if host.jump_host is not None:
        words += ["-J", host.jump_host]
    return [*words, host.address if host.user is None else f"{host.user}@{host.address}"]


def remote_command(host: Host, script: str) -> list[str]:
    """Return the command line that runs a shell script on a host, with the caller's streams."""
    # A new master connection would keep the caller's standard error open for another minute.
    return _ssh_command(host, f"sh -c {shlex.quote(script)}", "ControlMaster=no")


def _ssh_command(host: Host, remote: str, *overrides: str) -> list[str]:
    program, *words = command(host)
    path = f"ControlPath={_socket_directory()}/%C"
    options = (*overrides, *_OPTIONS, path, *_host_key_options(host))
    return [program, *(part for one in options for part in ("-o", one)), *words, "--", remote]


def _encode[Request, Response](operation: Operation[Request, Response], request: Request) -> bytes:
    program = bundle.program(operation.program)
    line = json.dumps({"operation": operation.name, **cast("dict[str, Any]", request)})
    return f"{len(program)}\n".encode() + program + line.encode() + b"\n"


def _exchange(
    host: Host, script: str, payload: bytes, content: Path | None
) -> tuple[int, bytes, list[str]]:
    """Return the exit code, the standard output and the error lines of a remote script."""
    with _session(host, script, payload, is_complete=content is None) as (process, errors):
        assert process.stdin is not None
        if content is not None:
            # If the pipe breaks, the response or the exit code gives the reason.
            with suppress(BrokenPipeError), content.open("rb") as file:
                shutil.copyfileobj(file, process.stdin)
        out = _finish(process)
        return process.returncode, out, errors.lines()


def _finish(process: subprocess.Popen[bytes]) -> bytes:
    assert process.stdin is not None
    assert process.stdout is not None
    with suppress(BrokenPipeError):
        process.stdin.close()
    out = process.stdout.read()
    process.wait()
    return out


def _load_python_image(host: Host, machine: str) -> None:
    """Load an image that contains Python into the host's container engine."""
    archive = image_archive(machine)
    code, _, errors = _exchange(host, _LOAD_IMAGE, b"", archive)
    if code != 0:
        reason = " / ".join(errors[-5:])
        if code == _WRONG_IMAGE:
            reason = f"the image has no Python 3.15 or newer for {machine}: {reason}"
        raise SubstrateError(f"{_title(host)}: cannot load {archive} on the host: {reason}")


@contextmanager
def _session(
    host: Host, script: str, payload: bytes, *, is_complete: bool
) -> Iterator[tuple[subprocess.Popen[bytes], _ErrorOutput]]:
    """Log in to the host, start the script and send the payload to its standard input.

    If `is_complete` is true, standard input is then closed. The login is retried only if the
    connection was dropped before the script started, so a request never runs twice.
    """
    for delay_s in (*_RETRY_DELAYS_S, None):
        with ExitStack() as cleanup:
            with _LOGINS:
                process, errors = cleanup.enter_context(_ssh_process(host, script))
                has_failed = _log_in(process, payload, is_complete=is_complete)
            if delay_s is None or not has_failed or not _was_dropped(process, errors):
                yield process, errors
                return
        time.sleep(delay_s * random.uniform(0.5, 1.5))


def _log_in(process: subprocess.Popen[bytes], payload: bytes, *, is_complete: bool) -> bool:
    """Send the payload and wait for output. Return True if SSH exited without any output."""
    assert process.stdin is not None
    assert process.stdout is not None
    with suppress(BrokenPipeError):
        process.stdin.write(payload)
        process.stdin.flush()
        if is_complete:
            process.stdin.close()
    output = select.poll()
    output.register(process.stdout, select.POLLIN)
    return any(not event & select.POLLIN for _, event in output.poll(_LOGIN_WAIT_S * 1000))


def _was_dropped(process: subprocess.Popen[bytes], errors: _ErrorOutput) -> bool:
    if process.wait() != _CONNECTION_FAILED:
        return False
    text = "\n".join(errors.lines())
    # A jump host that cannot reach the host closes the connection too, but reports the reason.
    is_final = any(
        marker in text for marker in ("open failed", "Permission denied", *_KEY_PROBLEMS)
    )
    return not is_final and any(marker in text for marker in _DROPPED_LOGINS)


@contextmanager
def _ssh_process(host: Host, script: str) -> Iterator[tuple[subprocess.Popen[bytes], _ErrorOutput]]:
    words = _ssh_command(host, _remote_command(host, script))
    # Use a file, because the persistent master connection would keep a pipe open.
    with tempfile.TemporaryFile() as errors:
        try:
            process = subprocess.Popen(
                words,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
            )
        except OSError as error:
            raise SubstrateError(
                f"can't run {words[0]}: {error}. Install the OpenSSH client."
            ) from error
        try:
            yield process, _ErrorOutput(errors)
        finally:
            if process.poll() is None:
                process.kill()
            process.wait()
            for pipe in (process.stdin, process.stdout):
                assert pipe is not None
                with suppress(BrokenPipeError):
                    pipe.close()


def _remote_command(host: Host, script: str) -> str:
    pythons, engines = _PYTHONS, _ENGINES
    if host.runtime is not None:
        pythons, engines = (_PYTHONS, "") if host.runtime == "python" else ("", host.runtime)
    preamble = f"PYTHONS={shlex.quote(pythons)} ENGINES={shlex.quote(engines)}{_FIND_RUNTIME}"
    return f"sh -c {shlex.quote(preamble + script)} {shlex.quote(_BOOTSTRAP)}"


class _ErrorOutput:
    """The standard error output of OpenSSH and the remote command."""

    def __init__(self, file: IO[bytes]) -> None:
        self._file = file

    def lines(self) -> list[str]:
        self._file.seek(0)
        return [line.strip() for line in self._file.read().decode("utf-8", "replace").splitlines()]


def _title(host: Host) -> str:
    return f"host {host.name} ({host.address})"


def _parse_response(host: Host, code: int, out: bytes, lines: list[str]) -> dict[str, Any]:
    title = _title(host)
    if code == _NO_PYTHON:
        raise SubstrateError(f"{title}: {_missing_runtime_message(host.runtime)}")
    if code == _CONNECTION_FAILED:
        kind = HostUnreachable if "Permission denied" in " ".join(lines) else HostOff
        kind = HostKeyUnknown if _is_host_key_error(lines) else kind
        raise kind(f"{title}: {_reason(host, lines)}")
    # Use the last line, because a login shell may print text before the response.
    last = out.splitlines()[-1:]
    try:
        response = dict(json.loads(last[0]))
    except IndexError, ValueError:
        reason = " / ".join(lines[-5:]) or f"exit code {code}"
        if "sudo:" in reason:
            reason += ". Allow the user to run sudo without a password, or log in as root."
        raise SubstrateError(f"{title}: {reason}") from None
    if "refused" in response:
        raise SubstrateError(f"{title}: {response['refused']}")
    return response


def _missing_runtime_message(runtime: str | None) -> str:
    python = "as python3.15 in /usr/bin or /usr/local/bin"
    if runtime == "python":
        return f"the host has no Python 3.15 or newer. Install it {python}."
    if runtime is not None:
        return (
            f"the host's `runtime` is {runtime}, which is not installed. Install {runtime} on "
            "the host."
        )
    return (
        "the host has neither Python 3.15 or newer nor podman or Docker. Install Python "
        f"{python}, or install podman (apt install podman, or dnf install podman)."
    )


def _is_host_key_error(lines: list[str]) -> bool:
    return any(problem in line for line in lines for problem in _KEY_PROBLEMS)


def _reason(host: Host, lines: list[str]) -> str:
    program, *arguments = command(host)
    text, ssh_command = "\n".join(lines), shlex.join([program, *arguments])
    if host.host_key is not None and _is_host_key_error(lines):
        return (
            "the SSH host key does not match `host_key`, so another machine may be using this "
            "address"
        )
    if "IDENTIFICATION HAS CHANGED" in text:
        known_as = host.address if host.port in (None, _PORT) else f"[{host.address}]:{host.port}"
        return (
            "the SSH host key has changed. If the host was reinstalled, remove the old key: "
            f"ssh-keygen -R {shlex.quote(known_as)}"
        )
    if "Host key verification failed" in text or "host key is known" in text:
        command_line = shlex.join([program, "-o", "StrictHostKeyChecking=ask", *arguments, "true"])
        return f"the SSH host key is unknown. Verify the key and accept it once: {command_line}"
    if "Permission denied" in text:
        return f"the SSH login was denied ({lines[-1]}). To diagnose, run: {ssh_command}"
    return (
        f"the host can't be reached ({lines[-1] if lines else 'no reason given'}). To diagnose, "
        f"run: {ssh_command}"
    )


def _host_key_options(host: Host) -> tuple[str, ...]:
    """Return the OpenSSH options that accept only the host's declared key."""
    if host.host_key is None:
        return ()
    file = _socket_directory() / f"{hashlib.sha256(host.host_key.encode()).hexdigest()}.known"
    if not file.exists():
        with tempfile.NamedTemporaryFile("w", dir=file.parent, delete=False) as temporary:
            temporary.write(f"{_KEY_ALIAS} {host.host_key}\n")
        Path(temporary.name).rename(file)
    return (
        f"HostKeyAlias={_KEY_ALIAS}",
        f"UserKnownHostsFile={file}",
        "GlobalKnownHostsFile=/dev/null",
        "CheckHostIP=no",
    )


def _socket_directory() -> Path:
    """Return a private directory with a short path for OpenSSH's control sockets."""
    directory = Path(os.environ.get("XDG_RUNTIME_DIR") or "/tmp") / f"rucket-ssh-{os.getuid()}"
    directory.mkdir(mode=0o700, exist_ok=True)
    found = directory.lstat()
    if found.st_uid != os.getuid() or found.st_mode & 0o077:
        raise SubstrateError(
            f"the SSH socket directory {directory} is not private to your user. Remove the "
            "directory and try again."
        )
    return directory
