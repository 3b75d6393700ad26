"""The operations behind the admin API: buckets, nodes, devices, jobs and upgrades."""
