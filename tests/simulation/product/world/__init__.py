"""The deployment, regions, servers and links that all workloads share."""
