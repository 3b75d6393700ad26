# yaml-language-server: $schema=../docs/stack.schema.json
# Two replicating regions of three pods each, in two namespaces of kubectl's current cluster.
# Each pod needs its own Kubernetes node. For a trial on one machine, set `replicas: 1`.
config:
  rucket:topology:
    substrate: kubernetes
    image: registry.example.com/rucket:0.8.0 # build it with `rucketctl image`, and push it
    start_timeout_s: 600
    tls: {} # pods serve HTTPS with certificates from the stack's own CA
    data: keep # what `down` does with the volumes: keep or delete
    encryption: {} # generate a master key for SSE-S3
    replicate: true # replicate buckets, objects and users between the regions
    regions:
      - name: eu
        s3_region: eu-central-1
        kubernetes: {namespace: rucket-eu, replicas: 3, region_address: 10.96.0.50}
      - name: us
        s3_region: us-east-1
        kubernetes: {namespace: rucket-us, replicas: 3, region_address: 10.96.0.51}
