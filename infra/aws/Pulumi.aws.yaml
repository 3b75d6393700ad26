# yaml-language-server: $schema=../../docs/stack.schema.json
# Two replicating three-node clusters, in Frankfurt and Northern Virginia.
# This template is tested against mocks only. It has not run on AWS.
config:
  aws:region: eu-central-1 # do not change this after the first `up`
  rucket:aws:
    ssh_public_key: "" # your public key, such as the contents of ~/.ssh/id_ed25519.pub
    operators: [] # networks from which you deploy, such as 203.0.113.7/32
    clients: [] # networks that may connect to the load balancers
    dns_failover: false # whether Route 53's health checkers may connect too
    on_call: [] # ARNs of users and roles that may restart the machines
    instance_type: m7g.large # a Nitro type. Three of these exceed AWS's default quota of 5 vCPUs.
    disk_gib: 500
  rucket:topology:
    substrate: hosts
    tls: {} # nodes serve HTTPS with certificates from the stack's own CA
    data: keep # what `down` does with the objects: keep or delete
    encryption: {} # generate a master key for SSE-S3
    replicate: true # replicate buckets, objects and users over VPC peering
    hosts: # each host is an EC2 instance in the given zone
      - {name: eu-a, user: admin, location: zone=eu-central-1a}
      - {name: eu-b, user: admin, location: zone=eu-central-1b}
      - {name: eu-c, user: admin, location: zone=eu-central-1c}
      - {name: us-a, user: admin, location: zone=us-east-1a}
      - {name: us-b, user: admin, location: zone=us-east-1b}
      - {name: us-c, user: admin, location: zone=us-east-1c}
    regions:
      - name: eu
        s3_region: eu-central-1
        nodes: # each node gets an EBS volume that is mounted at its device path
          - {name: eu-1, host: eu-a, devices: [{path: /mnt/rucket}]}
          - {name: eu-2, host: eu-b, devices: [{path: /mnt/rucket}]}
          - {name: eu-3, host: eu-c, devices: [{path: /mnt/rucket}]}
      - name: us
        s3_region: us-east-1
        nodes:
          - {name: us-1, host: us-a, devices: [{path: /mnt/rucket}]}
          - {name: us-2, host: us-b, devices: [{path: /mnt/rucket}]}
          - {name: us-3, host: us-c, devices: [{path: /mnt/rucket}]}
