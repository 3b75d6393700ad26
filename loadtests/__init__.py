"""Load tests for S3 servers. The `bench` subpackage contains the comparative benchmarks.

options, workload, workload_file, thresholds   the definition of a run
shapes, rate_search                            the load over time, and the searches for capacity
execution, bucket, samples                     a run from preparation to cleanup
swarm, worker_processes, tunnel, plan, worker  the Locust master, its workers and their messages
patching                                       gevent's changes to the standard library
generator, contents, distributions             the requests and their verification
manifest                                       the objects that a run keeps, and their later check
recording, outcome                             the histograms and the results file
verdict, presentation, comparison              the exit code and the reports
calibration, warp                              the comparison with warp
"""
