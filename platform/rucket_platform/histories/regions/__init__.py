"""Checks the guarantees between regions from the outside.

calls      the requests that clients sent, with their responses
schedule   the faults of a run, and the times at which the regions had caught up
order      what a region certainly knew, or may have known, when it received a request
breach     a broken guarantee, with the requests that show it
checks     the rules, which read only the calls and the schedule
workload   the seeded clients, which reach the regions through any transport
"""
