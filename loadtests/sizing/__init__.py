"""Calculates the nodes that Rucket needs for a workload, from the costs of a measured run.

`trial` runs the load between `readings` of the servers' metrics, which yields a `measurement`.
`storage` calculates what a layout stores and transfers, and `model` extrapolates the costs to other
hardware. `command` connects these steps, and `report` presents the result.
"""

REPLICA_COUNT = 3
"""The number of replicas of an object, which is also the smallest size of a cluster."""
NODE_COUNT_MAX = 100
