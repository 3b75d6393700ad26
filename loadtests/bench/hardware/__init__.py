"""Measures and limits the CPU time, the memory and the disks of servers."""
