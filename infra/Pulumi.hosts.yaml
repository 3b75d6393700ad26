# yaml-language-server: $schema=../docs/stack.schema.json
# Two replicating regions of three nodes each, on six hosts that are managed over SSH.
config:
  rucket:topology:
    substrate: hosts
    tls: {} # nodes serve HTTPS with certificates from the stack's own CA
    data: keep # what `down` does with the objects: keep or delete
    encryption: {} # generate a master key for SSE-S3
    replicate: true # replicate buckets, objects and users between the regions
    hosts: # clients, other regions and SSH connect to a host's address. Metrics need a private_address.
      - {name: eu-a, address: 10.0.0.11, location: zone=a}
      - {name: eu-b, address: 10.0.0.12, location: zone=b}
      - {name: eu-c, address: 10.0.0.13, location: zone=c}
      - {name: us-a, address: 10.1.0.11, location: zone=a}
      - {name: us-b, address: 10.1.0.12, location: zone=b}
      - {name: us-c, address: 10.1.0.13, location: zone=c}
    regions:
      - name: eu
        s3_region: eu-central-1
        nodes: # each node uses ports 9000 to 9004
          - {name: eu-1, host: eu-a}
          - {name: eu-2, host: eu-b}
          - {name: eu-3, host: eu-c}
      - name: us
        s3_region: us-east-1
        nodes:
          - {name: us-1, host: us-a}
          - {name: us-2, host: us-b}
          - {name: us-3, host: us-c}
