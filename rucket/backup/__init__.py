"""Backup and restore, both of a single node's files and of a whole cluster's objects."""
