# yaml-language-server: $schema=../docs/stack.schema.json
# Two replicating regions on this machine.
config:
  rucket:topology:
    data: keep # what `down` does with the objects: keep or delete
    encryption: {} # generate a master key for SSE-S3
    replicate: true # replication uses ports 9004 and 9014
    endpoint: {port: 9008} # a load balancer that routes to the first healthy region
    regions:
      - name: eu
        s3_region: eu-central-1
        nodes:
          - {name: eu-1, port: 9000, metrics_port: 9001, console_port: 9080}
      - name: us
        s3_region: us-east-1
        nodes:
          - {name: us-1, port: 9010, metrics_port: 9011, console_port: 9081}
