"""What the two kinds of directed tests share."""

from contextlib import closing


class DirectedRegions:
    """The regions of a directed test.

    Attributes:
        regions: the only server of each region, by name.
    """

    def __init__(self, deployment):
        deployment.open_gateways()
        self.deployment, self.tasks = deployment, deployment.tasks
        self.regions, self._gateways = deployment.servers, deployment.gateways

    def run(self, story):
        """Starts the regions, runs a story, and ends all processes."""

        async def main():
            for region in self.deployment.regions.values():
                region.start()
            await story(self)

        with closing(self.deployment.scheduler):
            self.deployment.run(main())
