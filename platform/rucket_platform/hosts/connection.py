"""Has `agent.py` do something on a host, by the system's OpenSSH.

So everything works that works in a terminal: `~/.ssh/config`, agents, jump hosts, hardware keys,
known hosts. `RUCKET_SSH` names another command, such as `ssh -F FILE`. One connection to each host
is kept for a minute, so that what follows needs no new one.
"""

from __future__ import annotations

import hashlib
import json
import os
import shlex
import shutil
import subprocess
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO

from rucket_platform.errors import HostKeyUnknown, HostUnreachable, SubstrateError
from rucket_platform.hosts.agent import PYTHON_IMAGE
from rucket_platform.hosts.python_image import image_archive

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.topology import Host

_AGENT = Path(__file__).with_name("agent.py")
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
# What comes by standard input is the program: its length, and itself.
_START = (
    "import sys; f=sys.stdin.buffer; exec(compile(f.read(int(f.readline())), 'rucket', 'exec'))"
)
# Python has to be where the server's user finds it, too: not in somebody's home.
_FIND_RUNTIME = """
PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
fits="import sys; sys.exit(sys.version_info < (3, 11))"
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
_PYTHONS = "python3 python3.14 python3.13 python3.12 python3.11"
_ENGINES = "podman docker"
_ASK = f"""
[ -z "$python" ] || exec $sudo "$python" -IBc "$0"
[ -n "$engine" ] || exit {_NO_PYTHON}
$sudo $engine image inspect {PYTHON_IMAGE} >/dev/null 2>&1 || {{ uname -m; exit {_NO_IMAGE}; }}
exec $sudo $engine run --rm --interactive --pull=never --log-driver=none --entrypoint=python3 \\
    --privileged --network=host --userns=host --pid=host --cgroupns=host \\
    --env=RUCKET_ENGINE=$engine \\
    {PYTHON_IMAGE} -IBc "$0"
"""
_LOAD = f"""
said=$($sudo $engine load) || exit 1
image=$(echo "$said" | sed -n 's/^Loaded image[^:]*: *//p' | sed 's/,.*//' | tail -n 1)
$sudo $engine run --rm --pull=never --network=none --entrypoint=python3 "$image" -c "$fits" \\
    || exit {_WRONG_IMAGE}
$sudo $engine tag "$image" {PYTHON_IMAGE}
"""


def ask(host: Host, operation: str, content: Path | None = None, **request: Any) -> dict[str, Any]:
    """Have the host's agent do `operation`; return its answer.

    Args:
        host: Which one.
        operation: A function of `agent.py`.
        content: A file that is sent behind the request.
        request: What the function wants to know.

    Raises:
        HostUnreachable: It doesn't answer, or lets nobody in.
        HostKeyUnknown: Its key isn't known, or is another one.
        SubstrateError: It can't do it; the text says why, and begins with the host's name.
    """
    code, out, said = _asked(host, operation, content, request)
    if code == _NO_IMAGE:
        _bring_python(host, machine=out.decode().split()[-1])
        code, out, said = _asked(host, operation, content, request)
    return _answer(host, code, out, said)


@contextmanager
def listening(host: Host, ports: list[int]) -> Iterator[None]:
    """Have the host listen at `ports` for as long as the block takes.

    Raises:
        HostUnreachable: As `ask`.
        SubstrateError: As `ask`.
    """
    with _started(host) as (process, said):
        assert process.stdin is not None
        assert process.stdout is not None
        _send(process.stdin, "listen", {"ports": ports})
        if not process.stdout.readline():
            out, _ = process.communicate()
            _answer(host, process.returncode, out, said.lines())
        try:
            yield
        finally:
            process.communicate()


def command(host: Host) -> list[str]:
    """The `ssh` of a person who wants to get there."""
    words = shlex.split(os.environ.get("RUCKET_SSH") or "ssh")
    if host.port is not None:
        words += ["-p", str(host.port)]
    if host.jump_host is not None:
        words += ["-J", host.jump_host]
    return [*words, host.address if host.user is None else f"{host.user}@{host.address}"]


def _asked(
    host: Host, operation: str, content: Path | None, request: dict[str, Any]
) -> tuple[int, bytes, list[str]]:
    """The exit code, and what was said to standard output and error."""
    with _started(host) as (process, said):
        assert process.stdin is not None
        # Where that breaks off, the answer, or its exit code, says why.
        with suppress(BrokenPipeError):
            _send(process.stdin, operation, request)
            if content is not None:
                with content.open("rb") as file:
                    shutil.copyfileobj(file, process.stdin)
        out, _ = process.communicate()
        return process.returncode, out, said.lines()


def _bring_python(host: Host, machine: str) -> None:
    """Have the engine of a host without Python load an image that has it."""
    archive = image_archive(machine)
    with _started(host, _LOAD) as (process, said):
        assert process.stdin is not None
        with suppress(BrokenPipeError), archive.open("rb") as file:
            shutil.copyfileobj(file, process.stdin)
        process.communicate()
        if process.returncode != 0:
            reason = " / ".join(said.lines()[-5:])
            if process.returncode == _WRONG_IMAGE:
                reason = f"the image has no Python 3.11 or newer for {machine}: {reason}"
            raise SubstrateError(f"{_title(host)}: can't load {archive} there; {reason}")


@contextmanager
def _started(host: Host, script: str = _ASK) -> Iterator[tuple[subprocess.Popen[bytes], _Said]]:
    words = command(host)
    options = [
        part
        for option in (*_OPTIONS, f"ControlPath={_sockets()}/%C", *_host_key_options(host))
        for part in ("-o", option)
    ]
    # A file: the connection that is kept would hold a pipe open.
    with tempfile.TemporaryFile() as errors:
        try:
            process = subprocess.Popen(
                [words[0], *options, *words[1:], "--", _remote_command(host, script)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=errors,
            )
        except OSError as error:
            raise SubstrateError(
                f"can't run {words[0]}: {error}; install OpenSSH's client"
            ) from error
        try:
            yield process, _Said(errors)
        finally:
            if process.poll() is None:
                process.kill()
            process.wait()


def _remote_command(host: Host, script: str) -> str:
    pythons, engines = _PYTHONS, _ENGINES
    if host.runtime is not None:
        pythons, engines = (_PYTHONS, "") if host.runtime == "python" else ("", host.runtime)
    found = f"PYTHONS={shlex.quote(pythons)} ENGINES={shlex.quote(engines)}{_FIND_RUNTIME}"
    return f"sh -c {shlex.quote(found + script)} {shlex.quote(_START)}"


class _Said:
    """What OpenSSH and the host wrote to standard error."""

    def __init__(self, file: BinaryIO) -> None:
        self._file = file

    def lines(self) -> list[str]:
        self._file.seek(0)
        return [line.strip() for line in self._file.read().decode("utf-8", "replace").splitlines()]


def _send(stdin: Any, operation: str, request: dict[str, Any]) -> None:
    program = _AGENT.read_bytes()
    stdin.write(f"{len(program)}\n".encode() + program)
    stdin.write(json.dumps({"operation": operation, **request}).encode() + b"\n")
    stdin.flush()


def _title(host: Host) -> str:
    return f"host {host.name} ({host.address})"


def _answer(host: Host, code: int, out: bytes, lines: list[str]) -> dict[str, Any]:
    title = _title(host)
    if code == _NO_PYTHON:
        raise SubstrateError(f"{title}: {_lack(host.runtime)}")
    if code == _CONNECTION_FAILED:
        kind = HostKeyUnknown if _is_about_key(lines) else HostUnreachable
        raise kind(f"{title}: {_reason(host, lines)}")
    # What a login shell may have said comes first.
    last = out.splitlines()[-1:]
    try:
        answer = dict(json.loads(last[0]))
    except (IndexError, ValueError):
        reason = " / ".join(lines[-5:]) or f"exit code {code}"
        if "sudo:" in reason:
            reason += "; let the user use sudo without a password, or log in as root"
        raise SubstrateError(f"{title}: {reason}") from None
    if "refused" in answer:
        raise SubstrateError(f"{title}: {answer['refused']}")
    return answer


def _lack(runtime: str | None) -> str:
    python = "apt install python3.11, or dnf install python3.11, beside an older python3"
    if runtime == "python":
        return f"it has no Python 3.11 or newer; install it there ({python})"
    if runtime is not None:
        return f"it has no {runtime}, which its `runtime` names; install it there"
    return (
        f"it has neither Python 3.11 or newer nor podman or Docker; install one of them there: "
        f"{python}; or apt install podman, or dnf install podman"
    )


def _is_about_key(lines: list[str]) -> bool:
    return any(problem in line for line in lines for problem in _KEY_PROBLEMS)


def _reason(host: Host, lines: list[str]) -> str:
    program, *arguments = command(host)
    text, by_hand = "\n".join(lines), shlex.join([program, *arguments])
    if host.host_key is not None and _is_about_key(lines):
        return "its key is another one than its host_key says: another machine answers there"
    if "IDENTIFICATION HAS CHANGED" in text:
        known_as = host.address if host.port in (None, _PORT) else f"[{host.address}]:{host.port}"
        return (
            f"its key is another one than before. If it was installed anew, forget the old one: "
            f"ssh-keygen -R {shlex.quote(known_as)}"
        )
    if "Host key verification failed" in text or "host key is known" in text:
        asking = shlex.join([program, "-o", "StrictHostKeyChecking=ask", *arguments, "true"])
        return f"its key isn't known here. Look at it and accept it, once: {asking}"
    if "Permission denied" in text:
        return f"it lets nobody in ({lines[-1]}); try {by_hand}"
    return f"it can't be reached ({lines[-1] if lines else 'no reason given'}); try {by_hand}"


def _host_key_options(host: Host) -> tuple[str, ...]:
    """Have OpenSSH accept the declared key and no other."""
    if host.host_key is None:
        return ()
    file = _sockets() / f"{hashlib.sha256(host.host_key.encode()).hexdigest()}.known"
    if not file.exists():
        with tempfile.NamedTemporaryFile("w", dir=file.parent, delete=False) as draft:
            draft.write(f"{_KEY_ALIAS} {host.host_key}\n")
        Path(draft.name).rename(file)
    return (
        f"HostKeyAlias={_KEY_ALIAS}",
        f"UserKnownHostsFile={file}",
        "GlobalKnownHostsFile=/dev/null",
        "CheckHostIP=no",
    )


def _sockets() -> Path:
    """Where OpenSSH keeps the sockets of its connections: a short path that is ours alone."""
    directory = Path(os.environ.get("XDG_RUNTIME_DIR") or "/tmp") / f"rucket-ssh-{os.getuid()}"
    directory.mkdir(mode=0o700, exist_ok=True)
    found = directory.lstat()
    if found.st_uid != os.getuid() or found.st_mode & 0o077:
        raise SubstrateError(f"{directory} isn't yours alone; remove it")
    return directory
