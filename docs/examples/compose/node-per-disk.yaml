# Replaces `minio server /data{1...4}`. Each disk has its own node, so any one disk may fail.
#
#   export RUCKET_SECRET_KEY=$(openssl rand -hex 20) RUCKET_CLUSTER_SECRET=$(openssl rand -hex 32)
#   for n in 1 2 3 4; do
#     sudo install -d -o 10001 -g 10001 /mnt/disk$n/rucket && export RUCKET_DISK_$n=/mnt/disk$n/rucket
#   done
#   docker compose -f node-per-disk.yaml up -d
#
# Keep these values, for example in a .env file. Other services in this file reach the running nodes
# at http://minio:9000. Clients on the host can use port 9000, 9010, 9020 or 9030.
x-node: &node
  image: ${RUCKET_IMAGE:-rucket:latest}
  restart: unless-stopped
  stop_grace_period: 20s
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
x-settings: &settings
  RUCKET__AUTH__ACCESS_KEY: ${RUCKET_ACCESS_KEY:-admin}
  RUCKET__AUTH__SECRET_KEY: ${RUCKET_SECRET_KEY:?choose the secret key of the root user}
  RUCKET__SERVER__PROFILE: minio
  RUCKET__SERVER__WORKERS: "1"
  RUCKET__CLUSTER__SECRET: ${RUCKET_CLUSTER_SECRET:?choose a cluster secret of 32 or more characters}
  RUCKET__CLUSTER__PEERS: '["node-1=10.78.0.11:9002", "node-2=10.78.0.12:9002", "node-3=10.78.0.13:9002", "node-4=10.78.0.14:9002"]'
services:
  node-1:
    <<: *node
    environment: {<<: *settings, RUCKET__CLUSTER__NODE_ID: node-1}
    ports: ["127.0.0.1:${RUCKET_PORT_1:-9000}:9000"]
    volumes: ["${RUCKET_DISK_1:?name an empty directory on disk 1}:/data"]
    networks: {default: {ipv4_address: 10.78.0.11, aliases: [minio]}}
  node-2:
    <<: *node
    environment: {<<: *settings, RUCKET__CLUSTER__NODE_ID: node-2}
    ports: ["127.0.0.1:${RUCKET_PORT_2:-9010}:9000"]
    volumes: ["${RUCKET_DISK_2:?name an empty directory on disk 2}:/data"]
    networks: {default: {ipv4_address: 10.78.0.12, aliases: [minio]}}
  node-3:
    <<: *node
    environment: {<<: *settings, RUCKET__CLUSTER__NODE_ID: node-3}
    ports: ["127.0.0.1:${RUCKET_PORT_3:-9020}:9000"]
    volumes: ["${RUCKET_DISK_3:?name an empty directory on disk 3}:/data"]
    networks: {default: {ipv4_address: 10.78.0.13, aliases: [minio]}}
  node-4:
    <<: *node
    environment: {<<: *settings, RUCKET__CLUSTER__NODE_ID: node-4}
    ports: ["127.0.0.1:${RUCKET_PORT_4:-9030}:9000"]
    volumes: ["${RUCKET_DISK_4:?name an empty directory on disk 4}:/data"]
    networks: {default: {ipv4_address: 10.78.0.14, aliases: [minio]}}
networks:
  default:
    ipam: {config: [{subnet: 10.78.0.0/24, ip_range: 10.78.0.128/25}]}
