"""The product simulator runs up to three regions in one thread.

    python -m tests.simulation.product 0..300  # seeded runs of the workload `features`
    python -m tests.simulation.product --metadata database 0..50  # clusters with a database
    python -m tests.simulation.product --scenario home_region_is_full 0..5  # a directed run
    python -m tests.simulation.product --workload guarantees 0..50 --story settings --fault away
    python -m tests.simulation.product --workload conflicts --replay 17  # every step of one run

`world/` has the deployment, `faults.py` the faults, and `sabotage.py` the planted bugs. The
workloads `features`, `conflicts`, `guarantees` and `transfers` each have a package with their
clients and checkers. `stories/` has directed tests of regions.

A seed determines a run only together with its workload and the code. The names of random streams
and the order of draws are part of a seed's meaning, so keep both for the seeds that tests name.
"""
