# yaml-language-server: $schema=../docs/stack.schema.json
# A single server with a bucket and a user, for a trial. `down` offers to erase its data.
config:
  rucket:topology:
    data: delete
    encryption: {} # generate a master key for SSE-S3
    settings:
      logging: {level: info, format: json}
    regions:
      - name: home
        s3_region: us-east-1
        nodes:
          - {name: home-1, port: 9020, metrics_port: 9021}
    buckets:
      - {name: photos, force_destroy: true}
    users:
      - {name: alice, display_name: Alice, email: alice@example.com}
