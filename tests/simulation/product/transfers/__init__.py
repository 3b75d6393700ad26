"""The workload `transfers` reads erasure-coded blobs while their nodes fail."""
