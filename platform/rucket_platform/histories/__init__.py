"""Records client operations and checks them for consistency and availability.

history           operations with their start and end times
linearizability   checks that each key behaves like an atomic register
listing           checks listings against the keys known to be present or absent
versions          checks object versions against the writes that created them
availability      computes success rates and recovery times
"""
