"""The workload `features` runs up to three regions with all features and background jobs.

Each seed selects features, procedures and faults from `plan.py`.
`model.py` judges every commit by the rules in its docstring, and `liveness.py` requires progress
after the faults. The simulator also checks each claim of success, such as a drained device, and
then acts on that claim, for example by destroying the device.

Odd seeds keep a cluster's metadata in a simulated database. If you override this with `--metadata`,
pass the same option to `--replay` and `--shrink`.

Investigating a failure
-----------------------

The report ends with the failed seeds, grouped by the kind of failure. Any code change alters what a
seed does, so use the same commit for these steps:

1. Run `--shrink SEED`. It switches off each feature that the failure does not need, and prints a
   replay command.
2. Run that command, and filter its output with `grep -E 'product:|server log:'`. The remaining
   lines show the requests, the changes in each region and the servers' warnings.
3. To look for other failures in the meantime, switch features off, for example with `0..300
   --without import,moves`.

Adding a feature
----------------

1. Add a `Feature` in `plan.py`.
2. Add its requests to `workload.py`, or add its procedure to `procedures.py` and `run.py`.
3. If a seed finds a bug, add a directed run to `scenarios.py`, because any code change alters what
   a seed does. `../sabotage.py` plants bugs that the scenarios must find.

Limits of the workload
----------------------

- All servers run the same release. At most one region is a cluster, and bucket replication uses a
  local destination.
- Only single servers lose devices, get corrupt blobs, boot in the future or return from a snapshot.
  The backup of a cluster with embedded metadata is restored on a single server. Runs with lost or
  corrupt blobs include no backups.
- The simulated database runs no SQL and loses no acknowledged commit. `tests/simulation/database`
  covers rollbacks.
- A full disk affects only blobs, except in the scenario `full_metadata_disk_is_emptied`. The index
  never uses space. Blobs that only the orphan scan can find are not checked.
- Slow links limit the bandwidth, but do not exercise the timeouts of the real HTTP client.
- Access checks cover access keys, disabled users and bucket policies, but not roles, groups or IAM
  policies. The guarantee checker covers groups and IAM policies.
- After a clock fault, the model treats more requests as concurrent, so it detects fewer early
  expirations.
- A region's claims about a wiped or restored peer are checked only once the peer has received a log
  position from it.
"""
