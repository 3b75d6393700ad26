"""Keeps the log and the index of a cluster in an external database, with one fenced writer."""
