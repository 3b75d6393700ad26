"""`rucketctl watch`: a canary that keeps checking any S3 store.

    config        the stores to watch and the directions in which they replicate
    store         sends the requests, and confines them to the canary's prefix
    manifest      records the acknowledged writes and deletions outside the store
    metrics       exports the results
    region_probe  checks the availability and integrity of one region
    link_probe    checks one direction of replication
    canary        runs the probes
    selection     builds the configuration for --stack and --endpoint, in a child process

The canary is shipped in the image and to hosts, so all modules except `selection` may use only the
server's dependencies and the modules in `image/packages.py`.
"""
