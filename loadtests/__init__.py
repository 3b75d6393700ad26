"""Load tests for S3 servers. The `bench` subpackage contains the comparative benchmarks.

client        a minimal S3 client for greenlets
contents      self-verifying object bodies
users         the workload profiles, as Locust users
shapes        the number of users over time, and the search for the saturation point
recording     latency histograms by operation and second, merged from all workers
swarm         runs the Locust master and its worker processes
samples       samples the server's metrics and CPU time during a run
thresholds    the pass/fail limits of a run, read from a file
outcome       the results of a run and the results file
presentation  renders the report of a run, or a comparison of two runs
"""
