"""Runs the real supervisor of a machine with modelled disks and nodes."""
