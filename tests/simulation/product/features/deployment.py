"""A deployment with the model that judges its commits."""

from __future__ import annotations

from collections import Counter

from tests.simulation.product.features.model import Model
from tests.simulation.product.features.overlaps import Activity
from tests.simulation.product.features.region import Region
from tests.simulation.product.features.serving import PATIENCE_S
from tests.simulation.product.features.workload import Workload
from tests.simulation.product.world.deployment import REGION_NAMES, Deployment

_UPTIME_S = 10.0
_TURN_COUNT_MAX = 2_000_000


class ModelledDeployment(Deployment):
    """The state that clients, the operator and the checks share.

    Attributes:
        bodies: the data of each write, by write ID.
        unmapped_copies: see `counting_unmapped_copies`.
        keeper: a region that is never destroyed and never loses a blob.
        has_old_state: whether a region has returned from a snapshot or a backup.
        confirmed_removals: for each region that was lost and then removed, the timestamp up to
            which all of its peers knew that they had received its removals.
        patience_s: how long the operator lets a region catch up before an override.
        actions: the procedures and faults that have started, each with the name of its region.
    """

    def __init__(self, seed, trace, plan):
        super().__init__(f"product/{seed}", trace)
        self.plan = plan
        self.scheduler.now_s = _UPTIME_S
        self.scheduler.turn_count_max = _TURN_COUNT_MAX
        self.activity = Activity(self.now_s)
        self.model = Model(self.now_s, self.activity, self.log)
        self.bodies = {}
        self.unmapped_copies = Counter()
        self.workload = Workload(self)
        self.has_old_state = False
        self.confirmed_removals = {}
        self.patience_s = PATIENCE_S
        self.actions = []
        names = REGION_NAMES[: len(plan.node_counts)]
        for name, node_count in zip(names, plan.node_counts, strict=True):
            self.start_region(name, tuple(each for each in names if each != name), node_count)
        self.keeper = self.regions[names[-1]]

    def start_region(self, name, others, node_count):
        """Starts an empty region, which takes over the address of any earlier one."""
        region = self.add(Region(self, name, others, node_count))
        region.start()
        return region

    def peers_of(self, region):
        """Returns the other regions that still have their disks."""
        return [it for it in self.regions.values() if it is not region and not it.is_destroyed]

    def describe(self):
        """See `Deployment.describe`."""
        actions = ", ".join(self.actions) or "none"
        return f"Nodes by region: {self.plan.node_counts}. Actions so far: {actions}"
