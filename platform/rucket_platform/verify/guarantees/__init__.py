"""Grades the guarantees between the sites of any replicated store, on healthy links.

options      the command-line options
sites        sends requests to the sites
catching_up  finds out whether replication has caught up
clocks       measures the clock error between the sites
transcript   the requests of one trial
trials       short sequences of requests, each of which exercises a part of a guarantee
examination  runs the trials, and gives their histories to the checker in `histories.regions`
scripts      writes a breach as a script
grading      turns the outcomes of the trials into one check for each guarantee
"""
