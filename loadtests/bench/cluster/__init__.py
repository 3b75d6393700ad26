"""The cluster benchmark: failover time, repair after a node loss, and throughput."""
