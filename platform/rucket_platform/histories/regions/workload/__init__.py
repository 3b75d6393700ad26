"""The seeded clients whose requests the checker judges. `run.Workload` runs them.

A *story* works on its own buckets and identities. Its client switches regions between dependent
requests, repeats earlier values, deletes what is absent and reuses names.
"""
