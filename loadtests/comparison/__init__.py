"""Decides whether one store, build or run is slower than another. Does not import Locust.

intervals  the confidence interval of a change
changes    the change and the verdict of each operation
verdict    the changes as the cases of a report
runs       compares two whole runs, and describes the result
"""
