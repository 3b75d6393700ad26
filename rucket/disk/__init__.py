"""Adapters for the Linux file system: the `Disk` and `File` ports, and the audit log file."""
