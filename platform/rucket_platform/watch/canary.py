"""Runs each probe in its own thread, so that an unresponsive region delays no other region."""

from __future__ import annotations

import logging
import threading
import time
from contextlib import ExitStack, closing, contextmanager
from typing import TYPE_CHECKING

from rucket_platform.clients.retries import is_rate_limit
from rucket_platform.errors import TargetError
from rucket_platform.targets.endpoint_check import EndpointUnchecked, WrongEndpoint
from rucket_platform.watch.link_probe import LinkProbe
from rucket_platform.watch.manifest import open_manifest
from rucket_platform.watch.metrics import Metrics
from rucket_platform.watch.region_probe import FULL_READ_ROUNDS, RegionProbe
from rucket_platform.watch.store import CheckFailed, NotChecked, Store

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from pathlib import Path

    from rucket_platform.watch.config import Config

INTERVAL_S = 15.0
_STOP_TIMEOUT_S = 12.0

_logger = logging.getLogger(__name__)


class Canary:
    """The probes of one configuration. The state directory is locked until `close`.

    Args:
        full_read_rounds: Every object is read in full at least once in this number of rounds.
        allows_renaming: Whether the only region may have had another name in the manifest.

    Attributes:
        stopping: Set when the canary stops, or when a probe has crashed.

    Raises:
        TargetError: The manifest is unusable.
    """

    def __init__(
        self,
        config: Config,
        state: Path,
        interval_s: float = INTERVAL_S,
        *,
        full_read_rounds: int = FULL_READ_ROUNDS,
        allows_renaming: bool = False,
    ) -> None:
        self._resources = ExitStack()
        self._acknowledgement = state / "acknowledge"
        self._interval_s = interval_s
        self._errors: list[Exception] = []
        self.manifest = manifest = self._resources.enter_context(open_manifest(state, config))
        if allows_renaming:
            manifest.adopt_only_region(config.regions[0].name)
        self.metrics = metrics = Metrics()
        self.stopping = threading.Event()
        self._stores = stores = {
            region.name: self._resources.enter_context(
                closing(Store(region, config.bucket, manifest.prefix, self.stopping, manifest.save))
            )
            for region in config.regions
        }
        for source, target in config.directions:
            stores[source].destinations.append(stores[target])
        self.regions = [
            RegionProbe(store, manifest, metrics, full_read_rounds) for store in stores.values()
        ]
        self.links = [
            LinkProbe(stores[source], stores[target], manifest, metrics, interval_s, self.stopping)
            for source, target in dict.fromkeys(config.directions)
        ]

    def close(self) -> None:
        """Close the connections, and unlock the state directory."""
        self._resources.close()

    def check_access(self, *, creates_bucket: bool) -> None:
        """Raise `TargetError` unless the bucket is usable in every region."""
        with ExitStack() as stack:
            for store in self._stores.values():  # A store also sends requests to its destinations.
                stack.enter_context(store.retrying())
            for store in self._stores.values():
                _check_access(store, creates_bucket=creates_bucket)

    def apply_acknowledgement(self) -> None:
        """Forget the damaged objects if the operator has created the file `acknowledge`."""
        if self._acknowledgement.exists():
            damaged = [entry for entry in self.manifest.entries() if entry.damage]
            self.manifest.forget(*damaged)
            self._acknowledgement.unlink(missing_ok=True)
            _logger.warning("Replacing %d damaged objects after an acknowledgement.", len(damaged))

    @contextmanager
    def running(self) -> Iterator[None]:
        """Run the probes until the block ends, and then raise the error of any crashed probe."""
        steps: list[Callable[[], None]] = [self.apply_acknowledgement]
        steps += [probe.run_round for probe in self.regions]
        steps += [probe.run_round for probe in self.links]
        threads = [threading.Thread(target=self._repeat, args=(one,), daemon=True) for one in steps]
        try:
            for thread in threads:
                thread.start()
            yield
        finally:
            self.stopping.set()
            deadline_s = time.monotonic() + _STOP_TIMEOUT_S
            for thread in filter(threading.Thread.is_alive, threads):
                thread.join(deadline_s - time.monotonic())
        if self._errors:
            raise self._errors[0]

    def _repeat(self, step: Callable[[], None]) -> None:
        try:
            while not self.stopping.is_set():
                next_s = time.monotonic() + self._interval_s
                step()
                self.stopping.wait(next_s - time.monotonic())
        except Exception as error:  # noqa: BLE001 -- `running` raises it in the main thread
            self._errors.append(error)
            self.stopping.set()


def _check_access(store: Store, *, creates_bucket: bool) -> None:
    try:
        try:
            store.names()
        except CheckFailed as error:
            if not creates_bucket or error.code != "NoSuchBucket":
                raise
            store.create_bucket()
        store.require_deletable()
    except (CheckFailed, NotChecked) as error:
        advice = "Check the endpoint and the credentials, or choose another --bucket."
        cause = error.__cause__ if isinstance(error.__cause__, EndpointUnchecked) else error
        if not isinstance(cause, NotChecked) and is_rate_limit(cause.status, cause.code):
            advice = "The store was still busy after all retries. Try again later."
        elif isinstance(error.__cause__, WrongEndpoint):  # Its message has the advice.
            advice = ""
        message = f"cannot use {store.location} in {store.name}: {error}. {advice}"
        raise TargetError(message.rstrip()) from error
