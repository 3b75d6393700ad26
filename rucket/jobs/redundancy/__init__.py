"""The jobs that restore and adapt the redundancy of blobs in a cluster."""
