"""Records how far replication has come, and derives its status."""
