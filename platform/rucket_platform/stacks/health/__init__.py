"""Measures whether a stack protects its data. `status` and `verify` show the results.

finding    the result of one measurement
metrics    reads the metrics of nodes and of the canary, wherever they run
jobs       the state of a background job
canary     the canary's findings
backups    the age of each backup
copies     the backlog of each copy
summary    takes all measurements for `status`
"""
