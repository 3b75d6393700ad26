# yaml-language-server: $schema=../../docs/stack.schema.json
# A region of three nodes in three zones of Frankfurt.
config:
  aws:region: eu-central-1
  aws:skipMetadataApiCheck: "true"
  rucket:aws:
    ssh_public_key: "" # yours, as in ~/.ssh/id_ed25519.pub
    operators: [] # networks from which you deploy, such as 203.0.113.7/32
    clients: [] # networks that reach the load balancer
    on_call: [] # ARNs of users and roles that may restart the machines
    instance_type: m7g.large
    disk_gib: 500
  rucket:topology:
    substrate: hosts
    tls: {} # nodes speak it, with certificates of the stack's own authority
    data: keep # what `down` does with the objects: keep or delete
    hosts: # an instance each, in the zone that it names
      - {name: eu-a, user: admin, location: zone=eu-central-1a}
      - {name: eu-b, user: admin, location: zone=eu-central-1b}
      - {name: eu-c, user: admin, location: zone=eu-central-1c}
    regions:
      - name: eu
        s3_region: eu-central-1
        nodes: # each with a disk that is mounted there
          - {name: eu-1, host: eu-a, devices: [{path: /mnt/rucket}]}
          - {name: eu-2, host: eu-b, devices: [{path: /mnt/rucket}]}
          - {name: eu-3, host: eu-c, devices: [{path: /mnt/rucket}]}
