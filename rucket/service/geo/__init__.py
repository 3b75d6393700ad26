"""Multi-region replication: sends and receives changes, and coordinates writes across regions."""
