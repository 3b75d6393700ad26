# yaml-language-server: $schema=../docs/stack.schema.json
# Two replicating clusters of three nodes each on this machine, with two buckets and a user.
config:
  rucket:topology:
    data: keep # what `down` does with the objects: keep or delete
    encryption: {} # generate a master key for SSE-S3
    replicate: true # replicate buckets, objects and users between the regions
    endpoint: {port: 9208} # a load balancer that routes to the first healthy region
    settings:
      server: {workers: 1} # all six nodes share this machine's cores
    regions:
      - name: eu
        s3_region: eu-central-1
        nodes: # each node also uses the next three ports, such as 9202 to 9204 for eu-1
          - {name: eu-1, port: 9200, metrics_port: 9201, console_port: 9280}
          - {name: eu-2, port: 9210, metrics_port: 9211}
          - {name: eu-3, port: 9220, metrics_port: 9221}
      - name: us
        s3_region: us-east-1
        nodes:
          - {name: us-1, port: 9230, metrics_port: 9231, console_port: 9281}
          - {name: us-2, port: 9240, metrics_port: 9241}
          - {name: us-3, port: 9250, metrics_port: 9251}
    buckets: # every region has all buckets and users
      - {name: photos, versioning: Enabled}
      # For Terraform state or Iceberg tables. With two regions, each write needs both.
      - {name: state, versioning: Enabled, consistency: Global, home: eu}
    users:
      - {name: alice, display_name: Alice, email: alice@example.com}
