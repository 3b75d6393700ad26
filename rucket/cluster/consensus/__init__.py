"""Raft for a single node, built on pysyncobj. The code here performs no I/O of its own."""
