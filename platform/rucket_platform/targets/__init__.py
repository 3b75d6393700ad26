"""The servers that the test harnesses run against.

Any S3 server can be a target. If none is specified, a local Rucket is started.

    target            an endpoint and its accounts
    users_file        reads the accounts of an external server
    aws_configuration reads credentials, the region and the CA as the AWS CLI does
    product           identifies a server's product and version
    capabilities      probes which optional features a server supports
    stack             uses a deployed stack as a target
    stack_regions     finds the region of a stack that receives faults
    local_server      runs a temporary local server
    local_cluster     runs a temporary local cluster
    local_deployment  runs temporary local regions that replicate
    cleanup           deletes the buckets that a run created
    endpoint_check    confirms the root of an S3 service, and chooses its addressing style
    reachability      checks that a target responds and accepts its credentials
    selection         the command-line options that select a target
"""
