"""Runs whole nodes in one thread, on simulated disks, networks and clocks.

    python -m tests.simulation.cluster 0..300  # seeded runs
    python -m tests.simulation.cluster --scenario all 0..5  # directed scenarios, five seeds each
    python -m tests.simulation.cluster --replay 17  # one run with its trace

Each seed picks 3 to 13 nodes, operator procedures and faults from
`tests/simulation/cluster/plan.py`. At every step, the simulator counts the replicas and fragments
on its disks, without relying on Rucket's own counts. It destroys data only if every live blob would
survive, or if `ok-to-stop` or `safe-to-destroy` has approved, so an unreadable blob is always a
bug. After the faults, the nodes must converge and regain full redundancy, and every key's history
must be linearizable. The errors in `tests/simulation/cluster/cluster.py` and `safety.py` describe
each check.

Background jobs
---------------

The server and the simulators all build their jobs with `build_jobs` in
`rucket/daemon/wiring/jobs.py`. To add a job:

1. Add a `JobName`, and build the job in `build_jobs`. Take all files, threads and connections from
   `JobPorts`.
2. Add a short run that waits for the job's effect to `tests/simulation/job_coverage/exercises.py`.
3. Run `.venv/bin/pytest tests/simulation/job_coverage`. The tests fail if a job has neither such a
   run nor an exemption with a reason. They also fail if the run passes without the job.

Limits of the cluster simulator
-------------------------------

- Timers are scaled down (`tests/simulation/cluster/limits.py`). For example, an unreachable node is
  marked out after 5 seconds.
- Each blocking operation runs as one atomic step. When a node checks which copies its peers hold
  and then removes its own copy, no other node can act in between.
- Blob data uses the real blob link, but without TLS. Repair queries, bulk reads and deletions
  bypass HTTP. Functional tests cover those parts.
- All nodes run the current release. Cluster runs include no backups, bit rot or `remove-node
  --force`.
"""
