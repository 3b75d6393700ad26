"""Dispatches `rucketctl COMMAND` to the module that implements the command.

Commands are imported on demand, so that `--help` and `path` work without the optional extras.
"""

from __future__ import annotations

import argparse
import gc
import importlib
import os
import sys
import textwrap
from importlib.util import find_spec
from pathlib import Path

from rucket_platform.installation import shell_name
from rucket_platform.invocation import COMMAND_VARIABLE
from rucket_platform.resources import product_version, resource
from rucket_platform.terminal_text import escaping_output
from rucket_platform.tools.startup import defer_imports, trim_process

_EXIT_USAGE = 2
_HELP_WIDTH = 80
_GROUPS = {
    "Deploy a stack": {
        "init": "create a Pulumi project from a template",
        "preview": "show what `up` would change",
        "up": "deploy a stack, or repair it",
        "down": "remove a stack. Erasing its data needs `data: delete` and your consent",
    },
    "Connect to a stack": {
        "credentials": "print the environment variables for S3 clients",
        "outputs": "print endpoints and credentials as JSON",
        "env": "print the environment variables for plain `pulumi`",
    },
    "Inspect and administer a stack": {
        "status": "show the state of a stack, and its problems with the commands that fix them",
        "logs": "print the logs of the nodes",
        "run": "run any `rucket` command on a node of a region",
        "compare": "list the objects that differ between buckets and their copies",
    },
    "Back up a stack": {
        "secrets": "save the master keys and all other secrets that a restore needs",
        "backup": "run the scheduled backups now, and wait for them",
        "rehearse": "restore a backup into a scratch server, and read the objects back",
    },
    "Fail over between regions": {
        "away": "declare that a region is down, so that the other regions work without it",
        "pin": "move all clients of the endpoint to a region, and keep them there",
        "unpin": "let the endpoint return to its preferred region",
    },
    "Upgrade a stack": {
        "finish": "finalize an upgrade, which rules out a rollback",
        "rollback": "roll back an upgrade that has not been finalized",
        "reboot": "reboot the hosts one at a time",
    },
    "Test a store or an application": {
        "verify": "check that a stack or an endpoint works correctly",
        "gate": "judge checks, conformance tests and a load by one baseline file",
        "conformance": "compare an endpoint or a stack with Ceph's s3-tests or the model of S3",
        "load": "run a load test against an endpoint or a stack",
        "chaos": "inject faults under load, and check the results",
        "watch": "keep checking a stack or an endpoint, and export the results to Prometheus",
        "proxy": "record S3 requests and inject faults, in front of any endpoint",
    },
    "Get the image, tools and files": {
        "image": "build the container image",
        "tools": "find or install Pulumi, and print its path",
        "path": "print the path of a packaged file, such as the Helm chart",
    },
}
_COMMANDS = {name: text for group in _GROUPS.values() for name, text in group.items()}
_PACKAGE_COMMANDS = ("verify", "watch", "rehearse", "image", "tools", "proxy")
"""The commands that are implemented by a package of the same name."""
_QUICK_COMMANDS = ("up", "preview", "status", "logs", "run", "credentials", "outputs")
_HARNESSES = {
    "conformance": "conformance",
    "load": "loadtests",
    "chaos": "chaos",
    "gate": "conformance.gate",
}
_PATHS = {
    "chart": "chart",
    "monitoring": "monitoring",
    "unit": "systemd/rucket.service",
    "lock": "locks/server.txt",
    "expectations": "kits/conformance/expectations/d1.toml",
    "thresholds": "kits/loadtests/thresholds",
}


def script() -> int:
    """Run the installed `rucketctl` command, and record its name for use in messages."""
    os.environ[COMMAND_VARIABLE] = shell_name(Path(sys.argv[0]).absolute())
    return _main_of_process()


def _main_of_process() -> int:
    """Like `main`, but may change the interpreter's settings, since nothing else runs in it."""
    if sys.argv[1:2] and sys.argv[1] in _QUICK_COMMANDS:
        defer_imports()
        gc.disable()
    elif sys.argv[1:2] == ["verify"]:
        trim_process()
    return main()


def main(arguments: list[str] | None = None) -> int:
    """Run one command and return its exit code."""
    with escaping_output():
        return _dispatch(sys.argv[1:] if arguments is None else arguments)


def _dispatch(words: list[str]) -> int:
    name, rest = _parser().parse_args(words[:1] or ["--help"]).command, words[1:]
    if name == "path":
        return _print_path(rest)
    needs_load = name in {"load", "verify", "gate"}
    extra, needed = ("kits", "locust") if needs_load else ("platform", "pulumi")
    if name == "proxy":
        extra, needed = "pytest", "aiohttp"
    if find_spec(needed) is None:
        sys.stderr.write(
            f"error: `rucketctl {name}` needs the optional dependencies `{extra}`. Run your `pip "
            f"install` command again with rucket[{extra}] in place of rucket.\n"
        )
        return _EXIT_USAGE
    if name == "init":
        return _run("ctl.new_project", rest)
    if name in _HARNESSES:
        _exec_harness(_HARNESSES[name], rest)
    if name in _PACKAGE_COMMANDS:
        return _run(f"{name}.__main__", rest)
    return _run("stacks.__main__", words)


def _run(module: str, arguments: list[str]) -> int:
    return int(importlib.import_module(f"rucket_platform.{module}").main(arguments))


def _exec_harness(package: str, arguments: list[str]) -> None:
    """Replace this process with a test harness.

    The harnesses have generic package names, so they are installed outside the import path. Only
    the harness processes can import these packages, and a package with the same name in the working
    directory never shadows them.
    """
    path = os.pathsep.join(filter(None, (str(resource("kits")), os.environ.get("PYTHONPATH"))))
    environment = {**os.environ, "PYTHONPATH": path, "PYTHONSAFEPATH": "1"}
    os.execve(sys.executable, [sys.executable, "-m", package, *arguments], environment)


def _print_path(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(prog="rucketctl path", description=_COMMANDS["path"])
    parser.add_argument("name", choices=list(_PATHS))
    sys.stdout.write(f"{resource(_PATHS[parser.parse_args(arguments).name])}\n")
    return 0


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="rucketctl",
        usage="%(prog)s [-h] [--version] COMMAND ...",
        description=f"Deploy, operate and test Rucket.\n\n{_command_list()}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="Run `rucketctl COMMAND --help` for the options of a command.",
    )
    parser.add_argument("--version", action="version", version=f"rucketctl {product_version()}")
    parser.add_argument("command", choices=_COMMANDS, metavar="COMMAND", help=argparse.SUPPRESS)
    return parser


def _command_list() -> str:
    """List the commands by task. The list has no blank line, so that scripts can find its end."""
    lines = ["Commands:"]
    for task, commands in _GROUPS.items():
        lines.append(f"  {task}:")
        for name, text in commands.items():
            label = f"    {name:<13}"
            lines += textwrap.wrap(
                text, _HELP_WIDTH, initial_indent=label, subsequent_indent=" " * len(label)
            )
    return "\n".join(lines)


if __name__ == "__main__":
    sys.exit(_main_of_process())
