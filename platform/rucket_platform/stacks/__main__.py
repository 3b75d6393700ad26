"""Deploy and operate a stack."""

from __future__ import annotations

import argparse
import json
import os
import shlex
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rich.console import Console

from rucket_platform.clients.front_control import PinRequest
from rucket_platform.clients.s3 import s3_client
from rucket_platform.command_line import positive_int
from rucket_platform.errors import PlatformError, StackError
from rucket_platform.hosts.rebooting import reboot
from rucket_platform.invocation import (
    COMMAND_VARIABLE,
    DEFAULT_STACK,
    STACK_VARIABLE,
    command,
    uses_make,
)
from rucket_platform.provider.engine.login import without_secrets
from rucket_platform.provider.erasure import CONSENT, has_consent
from rucket_platform.provider.hosts.host_node import HostNodeKind, host_plan
from rucket_platform.provider.services.endpoint import LoadBalancers
from rucket_platform.provider.services.monitoring import MonitoringServices
from rucket_platform.stacks.absence import AbsenceRequest, change_absence
from rucket_platform.stacks.automation import Engine, PausedForRestore
from rucket_platform.stacks.backups import back_up
from rucket_platform.stacks.confirmation import (
    confirm,
    give_consent,
    is_interactive,
    withhold_consent,
)
from rucket_platform.stacks.copy_comparison import copied_pairs, differences
from rucket_platform.stacks.credentials import (
    FORMATS,
    format_credentials,
    rotation_note,
    select_credentials,
)
from rucket_platform.stacks.data_policy import (
    check_cloud_volumes,
    erasures,
    forbids_erasure,
    read_data_policy,
)
from rucket_platform.stacks.example_commands import deployment_lines, example_lines, region_lines
from rucket_platform.stacks.health.problems import ask_regions, health_lines
from rucket_platform.stacks.health.summary import findings_table, measure_stack
from rucket_platform.stacks.node_access import select_nodes
from rucket_platform.stacks.node_commands import print_logs, run_rucket
from rucket_platform.stacks.outputs import as_json, find_region, read_outputs, write_ca_file
from rucket_platform.stacks.pinning import endpoint_lines, pin_endpoints
from rucket_platform.stacks.recovery_secrets import (
    collect_secrets,
    guard_older_state,
    save_reminder,
    save_secrets,
)
from rucket_platform.stacks.region_admin import admin_of, connection_to
from rucket_platform.stacks.replication import (
    join_hints,
    query_regions,
    replication_problems,
    replication_table,
)
from rucket_platform.stacks.rollback import has_rollback, rollback_variables
from rucket_platform.stacks.run_options import add_run_options, export_run_options
from rucket_platform.stacks.status import (
    certificates_due,
    check_canary,
    check_endpoints,
    check_monitoring,
    check_nodes,
    status_table,
    stopped_regions,
)
from rucket_platform.stacks.upgrades import (
    NEWER_FORMAT,
    finalize_upgrades,
    pending_upgrade_advice,
    regions_with_pending_upgrade,
)
from rucket_platform.stacks.workspace import (
    Workspace,
    environment,
    open_workspace,
    overriding_variables,
)
from rucket_platform.substrates.local_substrate import LocalSubstrate
from rucket_platform.substrates.substrate import NodeStatus
from rucket_platform.terminal_text import unescaped
from rucket_platform.tools.progress import Progress
from rucket_platform.topology.backups import BACKUP

if TYPE_CHECKING:
    from rucket_platform.stacks.display import Changes
    from rucket_platform.stacks.outputs import DeploymentOutputs

_EXIT_FAILED = 1
_EXIT_INTERRUPTED = 130
_PIPE_WIDTH = 240
_PIN_TIMEOUT_S = 60
_ERASING_COMMANDS = ("up", "rollback", "down")


class Commands:
    """The commands that operate on a stack. Results go to stdout, and progress goes to stderr."""

    def __init__(self, workspace: Workspace) -> None:
        self._workspace = workspace
        self._progress = Progress(Console(stderr=True))
        self._engine = Engine(workspace, None, self._progress)
        if workspace.uses_login:
            self._progress.log(f"using the Pulumi backend {without_secrets(workspace.backend_url)}")

    def up(self) -> int:
        """Deploy the stack and print usage examples."""
        stack = self._workspace.stack
        changes = self._deploy()
        _print(
            f"stack {stack} is up (resources changed: {changes.count})"
            if changes.count
            else f"{stack} is already up"
        )
        deployment = read_outputs(self._engine.outputs())
        write_ca_file(deployment, self._workspace.ca_file)
        reports = query_regions(deployment.regions) if deployment.replicates else ()
        for line in deployment_lines(deployment, replication_problems(reports)):
            _print(line)
        for region in deployment.regions:
            _print("\n".join(region_lines(region, stack)))
        if changes.adds_nodes:
            _print("\n" + "\n".join(example_lines(deployment, stack)))
        for line in join_hints(reports, stack):
            _print("\n" + line)
        self._report_pending_upgrades(deployment)
        if deployment.needs_saved_secrets and (
            reminder := save_reminder(self._workspace, lambda: self._secrets(deployment))
        ):
            _print("\n" + reminder)
        return 0

    def _deploy(self) -> Changes:
        workspace, log = self._workspace, self._progress.log
        # The provider guards only Rucket's own resources, and a cloud's volumes are not among them.
        if (workspace.confirms and is_interactive()) or self._has_cloud_volumes():
            confirm(workspace, "up", lambda: self._engine.preview(is_quiet=True).destructive, log)
        try:
            return self._engine.up()
        except StackError as error:
            if CONSENT not in str(error) or has_consent() or not is_interactive():
                raise
            confirm(workspace, "up", lambda: self._engine.preview(is_quiet=True).destructive, log)
            if not has_consent():
                raise
        return self._engine.up()

    def _has_cloud_volumes(self) -> bool:
        with suppress(StackError):  # The update reports the invalid field.
            return read_data_policy(self._workspace.stack_file).has_cloud_volumes
        return False

    def secrets(self, file: Path) -> int:
        """Save everything that a restore needs besides the backup."""
        save_secrets(self._workspace, self._secrets(read_outputs(self._engine.outputs())), file)
        _print(
            f"The secrets of stack {self._workspace.stack} are in {file}. The file gives full "
            "access to the data, so store it safely, apart from the nodes and the backups."
        )
        return 0

    def _secrets(self, deployment: DeploymentOutputs) -> dict[str, Any]:
        return collect_secrets(self._workspace.stack, deployment, self._engine.resources())

    def backup(self, region_name: str | None) -> int:
        """Run the scheduled backup of one region, or of all regions that have one."""
        deployment = read_outputs(self._engine.outputs())
        saved, regions = self._secrets(deployment)["regions"], deployment.regions
        selected = regions if region_name is None else [find_region(regions, region_name)]
        scheduled = [one for one in selected if BACKUP in saved[one.name]["settings"]]
        if not scheduled:
            raise StackError(
                f"no backup is declared for {', '.join(one.name for one in selected)}. Add "
                f"`backup` to a region, and run `{command('up', self._workspace.stack)}`."
            )
        failures = []
        for region in scheduled:
            try:
                with self._progress.step(f"backing up {region.name}", typical_duration="minutes"):
                    back_up(admin_of(region), region.name)
            except PlatformError as error:
                failures.append(str(error))
            else:
                _print(f"region {region.name} is backed up")
        if failures:
            raise StackError("\n".join(failures))
        return 0

    def pin(self, request: PinRequest) -> int:
        """Move the endpoint's clients to a region and keep them there, or remove the pin."""
        load_balancers = LoadBalancers()
        endpoints = check_endpoints(self._engine.resources(), load_balancers)
        for line in pin_endpoints(self._workspace.stack, endpoints, load_balancers, request):
            _print(line)
        return 0

    def unpin(self) -> int:
        """Let the endpoint return to its preferred region."""
        return self.pin(PinRequest(timeout_s=_PIN_TIMEOUT_S))

    def away(self, request: AbsenceRequest) -> int:
        """Let the other regions work without some regions that are down."""
        for line in change_absence(read_outputs(self._engine.outputs()), request):
            _print(line)
        return 0

    def preview(self) -> int:
        """Show what `up` would change, or why it would be refused."""
        stack = self._workspace.stack
        changes = self._engine.preview().count
        _print(
            f"resources that would change in stack {stack}: {changes}"
            if changes
            else f"{stack} is up to date"
        )
        return 0

    def finish(self) -> int:
        """Finalize the upgrade in each region.

        This enables formats that the old release cannot read.
        """
        for line in finalize_upgrades(read_outputs(self._engine.outputs()).regions):
            _print(line)
        return 0

    def reboot(self) -> int:
        """Reboot the hosts one at a time."""
        nodes = [
            entry["outputs"]
            for entry in self._engine.resources()
            if entry["type"] == HostNodeKind.token
        ]
        if not nodes:
            raise StackError(f"stack {self._workspace.stack} has no hosts")
        skipped = []
        # Finish each region before starting the next.
        for node in sorted(nodes, key=lambda entry: (str(entry["region"]), str(entry["node"]))):
            plan = host_plan(node)
            with self._progress.step(
                f"rebooting {plan.host.name}", typical_duration="a few minutes"
            ):
                if not reboot(plan):
                    skipped.append(plan.host.name)
        if skipped:
            raise StackError(
                f"These hosts cannot be reached and were not rebooted: {', '.join(skipped)}. All "
                "other hosts were rebooted."
            )
        _print(f"all hosts of stack {self._workspace.stack} were rebooted")
        return 0

    def rollback(self) -> int:
        """Roll hosts and pods back to the previous release."""
        variables = rollback_variables(self._engine.resources(), self._workspace.stack_file)
        if not variables:
            raise StackError(
                f"stack {self._workspace.stack} has no previous release to roll back to. "
                "Rollback is available only after an upgrade on hosts or Kubernetes. For local "
                "processes and containers, see docs/guides/upgrades.md."
            )
        os.environ.update(variables)
        previous = " and ".join(variables.values())
        try:
            self._deploy()
        except StackError as error:
            if NEWER_FORMAT not in str(error):
                raise
            raise StackError(
                f"{error}\nthe upgrade is finalized, so {previous} can no longer read the data. To "
                "roll back, restore a backup from before the upgrade. See "
                "docs/guides/backup.md."
            ) from error
        _print(
            f"stack {self._workspace.stack} was rolled back to {previous}. Running `up` again will "
            "undo the rollback."
        )
        return 0

    def _report_pending_upgrades(self, deployment: DeploymentOutputs) -> None:
        unfinished = regions_with_pending_upgrade(deployment.regions)
        if unfinished:
            can_roll_back = has_rollback(self._engine.resources())
            stack = self._workspace.stack
            _print("\n" + pending_upgrade_advice(unfinished, stack, has_rollback=can_roll_back))

    def down(self) -> int:
        """Destroy the stack, keeping or deleting its data as declared."""
        self._check_erasure()
        removed = self._engine.destroy()
        self._workspace.ca_file.unlink(missing_ok=True)
        _print(f"stack {self._workspace.stack} is down (resources removed: {removed})")
        return 0

    def _check_erasure(self) -> None:
        """Get or withhold the consent, and refuse before any resource is removed."""
        workspace = self._workspace
        policy, resources = read_data_policy(workspace.stack_file), self._engine.resources()
        if forbids_erasure(resources, policy):
            withhold_consent()
        elif is_interactive():
            confirm(workspace, "down", lambda: erasures(resources), self._progress.log)
        if has_consent():
            guard_older_state(workspace, resources, self._last_deployment)
        else:
            check_cloud_volumes(resources, policy)

    def _last_deployment(self) -> DeploymentOutputs | None:
        outputs = self._engine.last_outputs()
        return read_outputs(outputs) if "regions" in outputs else None

    def status(self) -> int:
        """Show the live status of the stack. Returns 1 if anything is wrong or unknown."""
        resources = self._engine.resources()
        with ThreadPoolExecutor(1) as pool:  # An unresponsive node delays both.
            checking = pool.submit(check_nodes, resources, LocalSubstrate())
            deployment = self._last_deployment()
            regions = [] if deployment is None else ask_regions(deployment, resources)
        if not (nodes := checking.result()):
            _print(f"stack {self._workspace.stack} has no nodes")
            return 0
        # Use a wide layout in a pipe, because a table wrapped at 80 columns is hard to parse.
        width = None if sys.stdout.isatty() else _PIPE_WIDTH
        console = Console(file=unescaped(sys.stdout), width=width)
        console.print(status_table(nodes))
        planned = {(one.region.name, name) for one in regions for name in one.nodes_in_maintenance}
        states = [
            (f"node {node.node} of {node.region}", node.status)
            for node in nodes
            if (node.region, node.node) not in planned
        ]
        states += self._show_services(console, resources)
        problems = [name for name, state in states if state is not NodeStatus.RUNNING]
        if certificates_due(resources):
            up = command("up", self._workspace.stack)
            console.print(f"\ncertificates must be renewed within six months: run `{up}`")
        deployment = deployment or read_outputs(self._engine.outputs())
        if deployment.replicates:
            silent = {one.region.name for one in regions if one.overview is None}
            console.print()
            console.print(replication_table(query_regions(deployment.regions, silent)))
        if findings := measure_stack(deployment, resources):
            console.print()
            console.print(findings_table(findings))
            problems += [one.subject for one in findings if one.verdict.needs_attention]
        self._report_pending_upgrades(deployment)
        stack, stopped = self._workspace.stack, stopped_regions(nodes)
        for line in health_lines(stack, regions, stopped, replicates=deployment.replicates):
            _print(line)
        problems += [f"region {one.region.name}" for one in regions if not one.is_fine]
        if problems:
            _print(f"\nneeds attention: {', '.join(problems)}")
        return _EXIT_FAILED if problems else 0

    def logs(self, options: argparse.Namespace) -> int:
        """Print the logs of the selected nodes."""
        nodes = select_nodes(self._engine.resources(), options.region, options.node)
        return print_logs(nodes, options.lines, follows=options.follow)

    def run(self, options: argparse.Namespace) -> int:
        """Run a `rucket` command on one of the selected nodes, and return its exit code."""
        nodes = select_nodes(self._engine.resources(), options.region, options.node)
        return run_rucket(nodes, options.arguments)

    def _show_services(
        self, console: Console, resources: list[dict[str, Any]]
    ) -> list[tuple[str, NodeStatus]]:
        endpoints = check_endpoints(resources, LoadBalancers())
        states = [(f"endpoint {endpoint.url}", endpoint.status) for endpoint in endpoints]
        for line in endpoint_lines(self._workspace.stack, endpoints):
            console.print(line, highlight=False, markup=False)
        monitoring = check_monitoring(resources, MonitoringServices())
        if monitoring is not None:
            states.append(("monitoring", monitoring.status))
            urls = " ".join(filter(None, (monitoring.prometheus, monitoring.grafana)))
            urls += f" via {monitoring.tunnel}" if monitoring.tunnel else ""
            console.print(f"\nmonitoring {urls} {monitoring.status.value}", highlight=False)
        if (canary := check_canary(resources)) is not None:
            states.append(("canary", canary))
            console.print(f"\ncanary {canary.value}", highlight=False)
        return states

    def compare(self, bucket_name: str | None) -> int:
        """List the objects that differ between buckets and their copies. Returns 1 if any do."""
        regions = read_outputs(self._engine.outputs()).regions
        pairs = copied_pairs(self._engine.resources())
        selected = [pair for pair in pairs if bucket_name in (None, pair[0])]
        if not selected:
            known = ", ".join(dict.fromkeys(pair[0] for pair in pairs)) or "(none)"
            raise StackError(
                f"there is nothing to compare. Buckets with `copies`: {known}. To compare regions "
                "with `replicate`, run `rucket geo verify`."
            )
        total = 0
        for bucket, *names in selected:
            first, second = (connection_to(find_region(regions, name)) for name in names)
            with closing(s3_client(first)) as one, closing(s3_client(second)) as other:
                count = 0
                for key, text in differences(bucket, dict(zip(names, (one, other), strict=True))):
                    count += 1
                    _print(f"{text}: {json.dumps(f's3://{bucket}/{key}', ensure_ascii=False)}")
            _print(f"objects of {bucket} that differ between {' and '.join(names)}: {count}")
            total += count
        return _EXIT_FAILED if total else 0

    def outputs(self, *, show_secrets: bool) -> int:
        """Print the outputs as one JSON object."""
        outputs = self._engine.outputs()
        ca_file = write_ca_file(read_outputs(outputs), self._workspace.ca_file)
        document = as_json(outputs, show_secrets=show_secrets, ca_file=ca_file)
        _print(json.dumps(document, indent=2))
        return 0

    def env(self) -> int:
        """Print shell commands that configure plain `pulumi` for this stack."""
        self._engine.create_stack()
        for name in overriding_variables(self._workspace):
            _print(f"unset {name}")
        # Do not export the nodes' CA. The engine may need to call AWS, and would trust only that
        # CA.
        for name, value in environment(self._workspace, self._engine.tools).items():
            _print(f"export {name}={shlex.quote(value)}")
        return 0

    def credentials(
        self, region: str | None, user: str | None, format_name: str, secret_name: str | None
    ) -> int:
        """Print the settings of an S3 client for a region or the load balancer."""
        deployment = read_outputs(self._engine.outputs())
        ca_file = write_ca_file(deployment, self._workspace.ca_file)
        credentials = select_credentials(deployment, region, user, ca_file)
        _print(format_credentials(credentials, format_name, secret_name))
        if note := rotation_note(credentials):
            print(note, file=sys.stderr)  # noqa: T201 -- a command's output
        return 0


def main(arguments: list[str] | None = None) -> int:
    """Run a command and return its exit code."""
    options = _parser().parse_args(arguments)
    if not uses_make():  # messages repeat the stack as the user spelled it
        os.environ[STACK_VARIABLE] = options.stack or os.environ.get(STACK_VARIABLE, "")
    export_run_options(options)
    if options.command in _ERASING_COMMANDS and options.yes:
        give_consent()
    try:
        return _run(Commands(open_workspace(options.stack)), options)
    except PausedForRestore as pause:
        print(f"paused: {pause}", file=sys.stderr)  # noqa: T201 -- a command's output
        return _EXIT_FAILED  # A script must not continue as if the stack were up.
    except (PlatformError, OSError) as error:
        print(f"error: {error}", file=sys.stderr)  # noqa: T201 -- a command's output
        return _EXIT_FAILED
    except KeyboardInterrupt:
        print("interrupted. Run the command again to continue.", file=sys.stderr)  # noqa: T201 -- likewise
        return _EXIT_INTERRUPTED


def _run(commands: Commands, options: argparse.Namespace) -> int:
    if options.command == "outputs":
        return commands.outputs(show_secrets=options.show_secrets)
    if options.command == "credentials":
        return commands.credentials(options.region, options.user, options.format, options.name)
    if options.command == "secrets":
        return commands.secrets(options.output.expanduser())
    if options.command == "backup":
        return commands.backup(options.region)
    if options.command == "compare":
        return commands.compare(options.bucket)
    run = getattr(commands, options.command)
    if options.command in ("logs", "run"):
        return int(run(options))
    if options.command == "away":
        return int(run(AbsenceRequest(options.regions, options.yes, options.force, options.cancel)))
    return int(run(_pin_request(options)) if options.command == "pin" else run())


def _pin_request(options: argparse.Namespace) -> PinRequest:
    if not options.region:
        raise StackError("--region is empty. Pass the name of a region.")
    return PinRequest(options.region, options.timeout_s, options.interrupt, options.force)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog=os.environ.get(COMMAND_VARIABLE) or "python -m rucket_platform.stacks",
        description=__doc__,
    )
    commands = parser.add_subparsers(dest="command", required=True, metavar="COMMAND")
    descriptions = {
        "preview": "show what `up` would change, or why it would be refused",
        "up": "deploy or repair the stack",
        "finish": "finalize an upgrade, after which you cannot roll back",
        "reboot": "reboot the hosts one at a time, for example for a new kernel",
        "rollback": "roll hosts and pods back to the previous release",
        "down": "destroy the stack. Erasing its data needs `data: delete` and your consent",
        "status": "show the state of the stack, and its problems with the commands that fix them",
        "logs": "print the end of the log of each node, or of the selected nodes",
        "run": "run any `rucket` command on a node of a region, with that node's settings",
        "compare": "list the objects that differ between buckets and their copies",
        "outputs": "print endpoints and credentials as JSON",
        "env": "print the environment variables for running plain pulumi in the project",
        "credentials": "print the environment variables for S3 clients",
        "secrets": "save the master keys and all other secrets that a restore needs",
        "backup": "run the scheduled backups now, and wait for them",
        "pin": "move all clients of the endpoint to a region, and keep them there unless it fails",
        "unpin": "let the endpoint return to its preferred region",
        "away": "declare that a region is down and has no clients, so that the others work "
        "without it",
    }
    for name, description in descriptions.items():
        subparser = commands.add_parser(name, help=description, description=description)
        subparser.add_argument(
            "--stack",
            metavar="NAME|FILE",
            help=(
                f"stack name or path to a stack file. Can also be set with ${STACK_VARIABLE}. "
                f"Defaults to the project's only stack, or to `{DEFAULT_STACK}` if there are "
                "several"
            ),
        )
        if name in ("preview", *_ERASING_COMMANDS):
            add_run_options(subparser, name)
        if name in _ERASING_COMMANDS:
            subparser.add_argument(
                "-y",
                "--yes",
                action="store_true",
                help="consent to erasing data or replacing a machine, without a question",
            )
        if name == "outputs":
            subparser.add_argument(
                "--show-secrets",
                action="store_true",
                default=os.environ.get("SHOW_SECRETS") == "1",
                help="print secrets in plain text (same as SHOW_SECRETS=1)",
            )
        if name == "secrets":
            subparser.add_argument(
                "--output", type=Path, required=True, metavar="FILE", help="the file to create"
            )
        if name == "backup":
            subparser.add_argument("--region", help="default: all regions that have `backup`")
        if name == "compare":
            subparser.add_argument("--bucket", help="default: all buckets that have `copies`")
        if name in ("pin", "away"):
            (_add_pin_arguments if name == "pin" else _add_away_arguments)(subparser)
        if name in ("logs", "run"):
            _add_node_arguments(subparser, name)
        if name == "credentials":
            _add_credentials_arguments(subparser)
    return parser


def _add_credentials_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "--region",
        help="name of the region. You can omit it if the stack has a single region or a shared "
        "endpoint",
    )
    parser.add_argument("--user", help="print the newest key of this declared user (default: root)")
    parser.add_argument(
        "--format",
        choices=FORMATS,
        default=FORMATS[0],
        help="shell commands (the default), an env file, a JSON object or a Kubernetes Secret",
    )
    parser.add_argument("--name", help="name of the Kubernetes Secret (default: rucket-USER)")


def _add_node_arguments(parser: argparse.ArgumentParser, name: str) -> None:
    parser.add_argument("--region", help="name of the region")
    if name == "run":
        parser.add_argument("--node", help="default: a node of the region that responds")
        parser.add_argument(
            "arguments",
            metavar="ARGUMENT",
            nargs=argparse.REMAINDER,
            help="the arguments of `rucket`, such as `admin job list`. Paths are those of the node",
        )
        return
    parser.add_argument("--node", help="default: all nodes")
    parser.add_argument(
        "-n", "--lines", type=positive_int, default=100, help="lines for each node (default: 100)"
    )
    parser.add_argument("-f", "--follow", action="store_true", help="keep printing new lines")


def _add_pin_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--region", required=True, help="the region for the clients")
    parser.add_argument(
        "--timeout-s",
        metavar="SECONDS",
        type=positive_int,
        default=_PIN_TIMEOUT_S,
        help="how long to keep trying (default: %(default)s)",
    )
    parser.add_argument(
        "--interrupt",
        action="store_true",
        help="end the requests that do not finish in time, instead of giving up",
    )
    parser.add_argument(
        "--force",
        action="store_true",
        help="move the clients even if the region lacks their writes. This implies --interrupt",
    )


def _add_away_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("regions", metavar="REGION", nargs="+", help="the regions that are down")
    parser.add_argument("-y", "--yes", action="store_true", help="proceed instead of previewing")
    choices = parser.add_mutually_exclusive_group()
    choices.add_argument(
        "--force", action="store_true", help="declare a region away even if it still responds"
    )
    choices.add_argument(
        "--cancel", action="store_true", help="end the declaration. Moved homes do not move back"
    )


def _print(text: str) -> None:
    print(text)  # noqa: T201 -- a command's output


if __name__ == "__main__":
    sys.exit(main())
