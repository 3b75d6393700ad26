# yaml-language-server: $schema=../docs/stack.schema.json
# Three regions with TLS, encryption, backups and monitoring. This file runs on one machine, which
# needs Prometheus. For real use, give each region three nodes on `hosts`, as in that template.
config:
  rucket:topology:
    data: keep # what `down` does with the objects: keep or delete
    tls: {} # certificates from the stack's own CA
    encryption: {all_objects: true} # save the master key with `rucketctl secrets`
    monitoring: {port: 9390, grafana_port: 9391, canary: true, canary_port: 9392}
    regions:
      - name: eu
        s3_region: eu-central-1
        nodes:
          - {name: eu-1, port: 9300, metrics_port: 9301, console_port: 9380}
        backup: {region: vault, interval: 24h, keep: 7}
      - name: us
        s3_region: us-east-1
        nodes:
          - {name: us-1, port: 9310, metrics_port: 9311, console_port: 9381}
        backup: {region: vault, interval: 24h, keep: 7}
      - name: vault # stores the backups of the other regions
        s3_region: eu-north-1
        nodes:
          - {name: vault-1, port: 9320, metrics_port: 9321}
    buckets:
      - name: documents
        regions: [eu, us] # each region copies its writes to the other
        versioning: Enabled
    users:
      - name: app
        regions: [eu, us] # the user has a different key in each region
        policy:
          Version: "2012-10-17"
          Statement:
            - Effect: Allow
              Action: ["s3:ListBucket", "s3:GetObject", "s3:PutObject", "s3:DeleteObject", "s3:AbortMultipartUpload"]
              Resource: ["arn:aws:s3:::documents", "arn:aws:s3:::documents/*"]
