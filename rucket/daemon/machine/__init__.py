"""Runs the nodes of one machine as a single server with parity."""
