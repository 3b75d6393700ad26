"""Directed tests of regions, in which only the faults occur that a test causes."""
