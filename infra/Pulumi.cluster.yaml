# yaml-language-server: $schema=../docs/stack.schema.json
# A three-node cluster with a bucket and a user.
config:
  rucket:topology:
    data: keep
    encryption: {} # generate a master key for SSE-S3
    regions:
      - name: home
        s3_region: us-east-1
        nodes: # cluster traffic uses the next two ports, such as 9052 and 9053 for home-1
          - {name: home-1, port: 9050, metrics_port: 9051}
          - {name: home-2, port: 9060, metrics_port: 9061}
          - {name: home-3, port: 9070, metrics_port: 9071}
    buckets:
      - {name: photos, force_destroy: true, versioning: Enabled}
    users:
      - {name: alice, display_name: Alice, email: alice@example.com}
