"""Runs the selected scenarios against one target, each on the stage that it needs."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING

from botocore.exceptions import BotoCoreError, ClientError

from chaos.distant_execution import run_distant_scenario
from chaos.endpoint_execution import run_endpoint_scenario
from chaos.errors import ChaosError
from chaos.execution import RunResult, run_scenario
from chaos.faults.host_faults import check_node_name
from chaos.presentation import plan_lines
from chaos.scenario import Requirement
from chaos.stages.cluster_stage import changing_cluster_stage, local_cluster_stage
from chaos.stages.deployment_stage import local_deployment_stage
from chaos.stages.server_stage import external_stage, local_stage, unmet_requirements
from chaos.stages.stack_stage import drill_stage, missing_for_drill
from chaos.system.stage import Stage
from chaos.tailoring import CONDITIONS, with_working_conditions
from chaos.verdicts.canary import canary_verdict, running_canary
from rucket_platform.targets.capabilities import probe
from rucket_platform.targets.product import identify
from rucket_platform.targets.reachability import check_reachable
from rucket_platform.targets.selection import external_target
from rucket_platform.targets.stack import stack_hosts, stack_pods
from rucket_platform.targets.stack_regions import stack_region
from rucket_platform.tools.toxiproxy import ensure_toxiproxy

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence
    from contextlib import AbstractContextManager
    from pathlib import Path

    from chaos.scenario import Scenario
    from rucket_platform.faults.hosts import BreakableHost
    from rucket_platform.faults.pods import BreakablePod
    from rucket_platform.targets.capabilities import Capability, Finding
    from rucket_platform.targets.stack_regions import StackRegion
    from rucket_platform.tools.progress import Progress


class Session:
    """The target that the command line selects. Creating a session injects no fault.

    Attributes:
        name: The target's name in the report.
        product: The server's product and version, once a scenario has run.
    """

    def __init__(
        self, options: argparse.Namespace, chosen: Sequence[Scenario], progress: Progress
    ) -> None:
        if options.command is not None and options.endpoint is None:
            raise ChaosError(
                "--command requires --endpoint. Set --endpoint to the address of the server that "
                "the command starts."
            )
        self._options = options
        self._progress = progress
        self._target = target = external_target(options, progress)
        self.name = target.name if target else "Rucket"
        self.product = target.product if target else ""
        self._findings: dict[Capability, Finding] = {}
        self._region: StackRegion | None = None
        self._hosts: tuple[BreakableHost, ...] = ()
        self._pods: tuple[BreakablePod, ...] = ()
        self._may_be_damaged = False
        if target is not None and options.command is None:
            self._target = target = check_reachable(target)
        if target and options.stack and any(scenario.targets_stack for scenario in chosen):
            self._find_nodes(chosen, target.authority)
        self._toxiproxy: Path | None = None
        if not all(
            one.targets_stack or one.rebalance or one.regions or self._unmet(one) for one in chosen
        ):
            self._toxiproxy = ensure_toxiproxy(progress)

    def _find_nodes(self, chosen: Sequence[Scenario], authority: str | None) -> None:
        stack, progress = self._options.stack, self._progress
        self._region = region = stack_region(stack, self._options.region, authority, progress)
        needs = {need for scenario in chosen for need in scenario.needs}
        if Requirement.HOSTS in needs:
            self._hosts = stack_hosts(stack, region.name, progress)
        if Requirement.PODS in needs:
            self._pods = stack_pods(stack, region.name, progress)
        if self._options.node is not None:
            check_node_name(self._options.node, [*region.nodes, *(pod.name for pod in self._pods)])

    def persistent_nodes(self, chosen: Sequence[Scenario]) -> list[str]:
        """Return the nodes that may receive faults although the stack has `data: keep`."""
        if self._region is None or all(not one.targets_stack or self._unmet(one) for one in chosen):
            return []
        pods = [pod.name for pod in self._pods if pod.keeps_data]
        return list(self._region.nodes) if self._region.keeps_data else pods

    def run(self, scenario: Scenario, seed: int) -> RunResult:
        """Run a scenario, or skip it if its requirements are not met.

        Raises:
            PlatformError: The scenario reached no verdict.
        """
        if unmet := self._unmet(scenario):
            return RunResult(scenario, seed, skipped=f"needs {'; '.join(unmet)}")
        if self._may_be_damaged:
            raise ChaosError("no further fault was injected after an error on the deployed stack")
        if scenario.generate_faults is not None:
            for line in (f"{scenario.name}: fault plan for seed {seed}", *plan_lines(scenario)):
                self._progress.log(line)
        duration = "1 to 4 min" if scenario.rebalance else f"{scenario.duration_s + 8:.0f} s"
        if scenario.regions:
            with self._progress.step(scenario.name, typical_duration=duration):
                run = run_distant_scenario if scenario.move is None else run_endpoint_scenario
                return run(scenario, seed)
        self._may_be_damaged = scenario.targets_stack
        try:
            with (
                self._progress.step(scenario.name, typical_duration=duration),
                self._stage(scenario) as stage,
            ):
                self.product = self.product or identify(stage.target).product
                result = self._run_on(self._adapted(scenario, stage), stage, seed)
        except (BotoCoreError, ClientError) as error:
            raise ChaosError(f"a request that the checks depend on failed: {error}") from error
        self._may_be_damaged = False
        return replace(result, findings=tuple(self._findings.values()))

    def _run_on(self, scenario: Scenario, stage: Stage, seed: int) -> RunResult:
        if not self._options.canary:
            return run_scenario(scenario, stage, seed, self._progress)
        has_regions = Requirement.DEPLOYMENT in scenario.needs
        with running_canary(stage.target, self._progress, has_regions=has_regions) as canary:
            result = run_scenario(scenario, stage, seed, self._progress)
            if result.skipped:
                return result
            return replace(result, verdicts=(*result.verdicts, canary_verdict(canary)))

    def _adapted(self, scenario: Scenario, stage: Stage) -> Scenario:
        if self._region is not None and scenario.targets_stack:
            description = f"{scenario.description} The faults hit region {self._region.name}."
            if Requirement.FRONT in scenario.needs:
                description += (
                    " Clients use the shared endpoint."
                    if self._region.shared
                    else " No shared endpoint prefers that region, so clients fail over themselves."
                )
            scenario = replace(scenario, description=description)
        mode = self._options.conditional_writes
        is_rucket = self._options.endpoint is None or self.product.startswith("Rucket")
        scenario = replace(scenario, load=replace(scenario.load, has_sdk_checksums=is_rucket))
        if mode == "on" or (mode == "auto" and is_rucket):
            return scenario
        if mode == "auto" and not self._findings:
            self._findings = probe(stage.target.connection(), CONDITIONS, self._progress)
        return with_working_conditions(scenario, self._findings)

    def _unmet(self, scenario: Scenario) -> Sequence[str]:
        if self._region is not None and Requirement.STACK in scenario.needs:
            return missing_for_drill(scenario, self._region)
        return unmet_requirements(
            scenario,
            has_endpoint=self._target is not None,
            has_command=self._options.command is not None,
            host_count=len(self._hosts),
            pod_count=len(self._pods),
        )

    def _stage(self, scenario: Scenario) -> AbstractContextManager[Stage]:
        if self._region is not None and scenario.targets_stack:
            if Requirement.STACK in scenario.needs:
                return drill_stage(scenario, self._region)
            return nullcontext(Stage(self._region.target, (), hosts=self._hosts, pods=self._pods))
        if scenario.rebalance is not None:
            return changing_cluster_stage(scenario, scenario.rebalance)
        assert self._toxiproxy is not None, "all other scenarios use proxies"
        if Requirement.DEPLOYMENT in scenario.needs:
            return local_deployment_stage(scenario, self._toxiproxy)
        if Requirement.CLUSTER in scenario.needs:
            count = max(self._options.members, scenario.member_count_min)
            return local_cluster_stage(scenario, self._toxiproxy, count)
        if self._target is None:
            return local_stage(scenario, self._toxiproxy)
        return external_stage(self._target, self._options.command, self._toxiproxy)
