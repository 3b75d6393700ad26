"""Backs up and restores either a single node's files or a whole cluster's objects."""
