"""The benchmark of replication between two regions."""
