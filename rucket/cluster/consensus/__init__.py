"""The Raft logic that each node runs, built on pysyncobj. This package does not perform I/O."""
