"""Rules that exist only for peers and restores of release 0.3.0 and earlier.

Each module names the cluster version below which it applies. The package is due for removal on
2028-01-01, if the project has by then ended its support for replicating with those releases. Code
that reads their stored data does not belong here, because that code stays.
"""
