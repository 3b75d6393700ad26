"""Clustering. The modules at this level decide where data is placed and how it is erasure-coded.

`rucket.cluster.log` replicates metadata, and `rucket.cluster.blobs` replicates object data.
"""
