# yaml-language-server: $schema=../docs/stack.schema.json
# Two regions on this machine that replicate: what is written to one is read in the other.
config:
  rucket:topology:
    data: keep # what `down` does with the objects: keep or delete
    replicate: true # regions reach each other at 9004 and 9014
    endpoint: {port: 9008} # leads to the first region that is well
    regions:
      - name: eu
        s3_region: eu-central-1
        nodes:
          - {name: eu-1, port: 9000, metrics_port: 9001}
      - name: us
        s3_region: us-east-1
        nodes:
          - {name: us-1, port: 9010, metrics_port: 9011}
