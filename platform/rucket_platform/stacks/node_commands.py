"""`rucketctl run` and `rucketctl logs`."""

from __future__ import annotations

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.errors import ServerUnreachable, StackError, SubstrateError
from rucket_platform.substrates.detached_process import process_environment
from rucket_platform.terminal_text import one_line

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.stacks.node_access import NodeAccess

_ANSWER_TIMEOUT_S: Final = 20.0
_KEY_VARIABLES: Final = ("RUCKET_ACCESS_KEY", "RUCKET_SECRET_KEY")
_NODE_COMMANDS: Final = (
    *(("admin", "device"), ("cluster", "recover"), ("cluster", "keep-blobs")),
    *(("serve",), ("verify",), ("rebuild-index",), ("repair",), ("restore",), ("machine",)),
)
"""The commands that act on one node's disks, so they must never reach an arbitrary node."""


def run_rucket(nodes: Sequence[NodeAccess], arguments: Sequence[str]) -> int:
    """Run `rucket` once, on the only node or on a node that responds, and return its exit code.

    Raises:
        StackError: The nodes are in several regions, or the command needs a specific node.
    """
    words = tuple(arguments)
    for optional in ("--", "rucket"):
        words = words[1:] if words[:1] == (optional,) else words
    if not words:
        raise StackError("the command is missing. For example, add `admin job list`.")
    if len(regions := dict.fromkeys(node.region for node in nodes)) > 1:
        raise StackError(
            f"the stack has several regions: {', '.join(regions)}. Select one with `--region`."
        )
    node = nodes[0]
    if len(nodes) > 1 and not {"--help", "-h"} & set(words):
        if any(words[: len(start)] == start for start in _NODE_COMMANDS):
            names = ", ".join(one.name for one in nodes)
            raise StackError(
                f"this command acts on a single node. Add `--node` with one of: {names}"
            )
        node = next((one for one in nodes if _responds(one)), node)
    with _start(node, node.rucket(words)) as process:
        return process.wait()


def read_overview(node: NodeAccess) -> dict[str, Any]:
    """Return the region's overview, as the node reports it on its own machine.

    Raises:
        ServerUnreachable: The node or its machine did not respond.
    """
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    try:
        with _start(node, node.rucket(("admin", "status", "-f", "json")), **pipes) as process:
            try:
                out, errors = process.communicate(timeout=_ANSWER_TIMEOUT_S)
            finally:
                process.kill()
    except (SubstrateError, subprocess.TimeoutExpired) as error:
        reason = error if isinstance(error, SubstrateError) else "the time ran out"
        raise ServerUnreachable(f"node {node.name} did not respond: {reason}") from error
    with suppress(ValueError):  # A login shell may print text before the response.
        return dict(json.loads(out[max(0, out.find(b"{\n")) :]))
    reason = " ".join(errors.decode("utf-8", "replace").split()) or "it printed no status"
    raise ServerUnreachable(f"node {node.name} did not respond: {reason}")


def print_logs(nodes: Sequence[NodeAccess], line_count: int, *, follows: bool) -> int:
    """Print the end of each node's log. Returns 1 if a log could not be read."""
    width = max(len(f"{node.region}/{node.name}") for node in nodes)
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}

    def copy(node: NodeAccess, process: subprocess.Popen[bytes]) -> bool:
        prefix = f"{f'{node.region}/{node.name}':<{width}} | " if len(nodes) > 1 else ""
        for line in process.stdout or ():
            sys.stdout.write(f"{prefix}{one_line(line.decode('utf-8', 'replace').rstrip())}\n")
            sys.stdout.flush()
        if process.wait() > 0:
            sys.stderr.write(f"error: cannot read the log of node {node.name} of {node.region}\n")
        return process.returncode == 0

    with ExitStack() as cleanup:
        processes = [
            cleanup.enter_context(_start(node, node.log(line_count, follows=follows), **pipes))
            for node in nodes
        ]
        pool = cleanup.enter_context(ThreadPoolExecutor(len(nodes) if follows else 1))
        for process in processes:  # After an interrupt, this ends the threads of the pool.
            cleanup.callback(process.kill)
        return 0 if all(list(pool.map(copy, nodes, processes))) else 1


def _responds(node: NodeAccess) -> bool:
    try:
        return bool(read_overview(node))
    except ServerUnreachable:
        return False


def _start(node: NodeAccess, command: list[str], **pipes: Any) -> subprocess.Popen[bytes]:
    environment = None
    if node.directory is not None:  # The operator's own keys and settings are for another store.
        environment = {k: v for k, v in process_environment().items() if k not in _KEY_VARIABLES}
    try:
        return subprocess.Popen(command, cwd=node.directory, env=environment, **pipes)
    except OSError as error:
        raise SubstrateError(f"cannot run {command[0]} for node {node.name}: {error}") from error
