"""Start a temporary single-node store, and run a command with the store's credentials."""

import argparse
import os
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.servers.deployment import Deployment, Server
from loadtests.bench.servers.garage import Garage
from loadtests.bench.servers.minio import Minio
from loadtests.bench.servers.rucket import Rucket
from loadtests.bench.servers.seaweedfs import SeaweedFs
from rucket_platform.child_process import child_process
from rucket_platform.command_line import ExitCode, run_command
from rucket_platform.errors import TargetError

STORES: dict[str, Callable[..., Deployment]] = {
    "rucket": Rucket,
    "minio": Minio,
    "garage": Garage,
    "seaweedfs": SeaweedFs,
}


def main(arguments: Sequence[str] | None = None) -> int:
    """Return the command's exit code if it is 0 or 1, and otherwise 2."""
    parser = argparse.ArgumentParser(prog="python -m loadtests.bench.servers", description=__doc__)
    parser.set_defaults(run=_run)
    parser.add_argument("store", choices=STORES)
    parser.add_argument("program", type=Path, help="the store's executable")
    parser.add_argument(
        "command",
        nargs="+",
        help="the command, after `--`. {endpoint} stands for the store's URL. {server} stands for "
        "a command that starts the store, which is then left stopped",
    )
    return run_command(parser, arguments)


def _run(options: argparse.Namespace) -> int:
    try:
        with (
            tempfile.TemporaryDirectory(prefix="rucket-store-") as folder,
            STORES[options.store](Path(folder), program=options.program) as store,
        ):
            code = _run_against(store, options.command)
    except EndpointError as error:
        raise TargetError(str(error)) from error
    return code if code in {ExitCode.PASSED, ExitCode.FAILED} else ExitCode.UNJUDGED


def _run_against(store: Deployment, words: Sequence[str]) -> int:
    command = [word.replace("{endpoint}", store.endpoint.url) for word in words]
    if any("{server}" in word for word in command):
        store.servers[0].kill()
        script = _write_start_script(store.servers[0])
        command = [word.replace("{server}", shlex.quote(str(script))) for word in command]
    environment = {
        **{name: value for name, value in os.environ.items() if not name.startswith("AWS_")},
        "AWS_ACCESS_KEY_ID": store.endpoint.access_key,
        "AWS_SECRET_ACCESS_KEY": store.endpoint.secret_key,
        "AWS_REGION": store.endpoint.region,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    with child_process(command, subprocess.Popen.terminate, env=environment) as process:
        return process.wait()


def _write_start_script(server: Server) -> Path:
    """Write a private script, which keeps the credentials out of the process list."""
    variables = {"HOME": str(server.home), **server.environment}
    lines = [
        "#!/bin/sh",
        f"cd {shlex.quote(str(server.home))}",
        "unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY",
        *(f"export {name}={shlex.quote(value)}" for name, value in variables.items()),
        f"exec {shlex.join(map(str, server.command))} >>server.log 2>&1\n",
    ]
    script = server.home / "start"
    script.touch(mode=0o700)
    script.write_text("\n".join(lines))
    return script


if __name__ == "__main__":
    sys.exit(main())
