"""Measures the limits that the machine and the client put on a result."""
