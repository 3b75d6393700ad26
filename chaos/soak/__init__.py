"""The soak test, which runs a cluster with small disks under steady load for a long time."""
