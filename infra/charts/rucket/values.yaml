# This file documents every value. values.schema.json rejects unknown keys.

# For a parent chart with `condition: rucket.enabled`. This chart does not read the value itself.
enabled: true
# Shared with a parent chart. This chart reads only `global.imagePullSecrets`.
global: {}

# Use 1 for a single server, or 3 or more for a cluster. Nodes are drained before their pods are removed.
replicaCount: 3

image:
  repository: rucket # build it with `make image`, and push it to a registry that your nodes can reach
  tag: "" # defaults to the chart's appVersion
  digest: "" # sha256:…, which overrides the tag
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
commonLabels: {} # for all objects and pods, except volume claims and extraObjects

# The root credentials and the cluster secret. Omitted values are generated at the first install and stored
# in a Secret that survives an uninstall. With `helm template` and Argo CD, a job creates that Secret once,
# and the rendered manifests never contain a generated value.
auth:
  # keys: access_key, secret_key, cluster_secret (32 or more characters), and region_secret with `geo`
  existingSecret: ""
  accessKey: admin
  secretKey: ""
  clusterSecret: ""

# The region name that clients sign requests for (server.region)
region: us-east-1

# Additional sections of rucket.toml. See docs/reference/settings.md.
settings: {}
#  cluster: {placement: zone-aware}
#  server: {workers: 4}

# Sections that override `settings` for one pod, by its ordinal. A change restarts all pods, one at a time.
nodeSettings: {}
#  "2": {cluster: {weight: 2}}

# Environment variables for secret settings, such as RUCKET__STORAGE__ENCRYPTION__MASTER_KEY
extraEnv: []
extraEnvFrom: []

# Volumes for files that the settings refer to, such as a `ca_file`
extraVolumes: []
extraVolumeMounts: []

# Additional containers for the server pods, and additional objects for the release. They are rendered as templates.
sidecars: []
extraInitContainers: []
extraObjects: []

# Buckets and identities to create if they are missing. Changed or removed access takes effect when a pod restarts.
# See docs/guides/declarations.md. The entries have the keys of [declare] in docs/reference/settings.md.
declare:
  revision: 0 # Raise this number to go back to access that you have already declared.
  buckets: [] # - {name: photos, versioning: true, quota_bytes: 100GiB, compression: zstd}
  policies: [] # - {name: photos-read, document: {Version: "2012-10-17", Statement: [...]}}
  groups: [] # - {name: readers, policies: [photos-read]}
  # A user's key comes from a Secret with the keys access_key and secret_key. accessKeyField and secretKeyField
  # select other keys of the Secret, and access_key gives the access key directly.
  users: [] # - {name: app, existingSecret: app-s3, policies: [readwrite], groups: [readers]}
  accounts: [] # - {name: root, quota_bytes: 1TiB, rate_limits: {write_requests_per_s: 500}}

# Scheduled backups. See docs/guides/backup.md. Put other keys of [backup] in `settings`.
backup:
  target: "" # s3://BUCKET/PREFIX, or a directory such as /backup
  interval: 24h
  keep: 7
  url: "" # the S3 endpoint of the backup store
  region: us-east-1 # the region name of the backup store
  existingSecret: "" # keys: access_key and secret_key for the backup store
  existingClaim: "" # a ReadWriteMany claim to mount at `target`, if that is a directory

# Request tracing with OpenTelemetry. See docs/guides/monitoring.md#traces
tracing:
  url: "" # an OTLP/HTTP collector, such as http://collector.monitoring.svc:4318
  sampleRatio: 0.01 # the fraction to sample of requests that arrive without a trace context
  existingSecret: "" # `headers` for the collector: ["authorization: Bearer …"]

# Metadata in PostgreSQL instead of on the pods. See docs/guides/database.md.
database:
  url: "" # without a password, such as postgresql://rucket@db/rucket?sslrootcert=/database/ca.crt
  existingSecret: "" # mounted at /database, with the key `password` and optionally `ca.crt`

# Encryption at rest. See docs/guides/encryption.md.
encryption:
  existingSecret: "" # keys: master_key and, after a key rotation, previous_keys: ["…"]
  enabled: false # true encrypts every new object, and false only when clients request it

persistence:
  size: 100Gi # can be increased at any time if the storage class allows expansion
  storageClass: "" # defaults to the cluster's default storage class
  accessModes: [ReadWriteOnce]
  whenDeleted: Retain # or Delete: what `helm uninstall` does with the volumes, and with a generated Secret
  annotations: {}
  existingClaim: "" # the data volume of a single server, in place of a new claim
  # Additional blob volumes for each pod. See docs/guides/devices.md.
  devices: []
  #  - {name: disk1, size: 2Ti, storageClass: hdd, weight: 1, storageClasses: [STANDARD_IA], draining: false}
  weight: 1 # the data volume's share of new blobs if there are devices; 0 keeps it for metadata
  parity: false # with replicaCount 1, store parity across the data volume and 2 to 15 devices. Cannot change later.

# The zone and the name of the Kubernetes node become the pod's failure domain (cluster.location). Reading
# the zone requires a ClusterRole that can get nodes. With `false`, only the name is used.
zones: true

# The pods serve HTTPS. Without `existingSecret`, the chart generates a CA and a certificate, and keeps them in the
# Secret NAME-generated-tls. Clients need its `ca.crt`.
tls:
  # `false` serves plain HTTP, which exposes new secret keys and objects to the network. `null` is like `true`, but
  # refuses to upgrade a release that serves plain HTTP, because its clients need a new URL.
  enabled: null
  names: [] # additional DNS names and IP addresses for the generated certificate, such as those of a load balancer
  existingSecret: "" # a kubernetes.io/tls Secret. deploy-kubernetes.md lists the required names.

service:
  type: ClusterIP
  port: null # 443, or 80 without TLS
  nodePort: null
  loadBalancerClass: ""
  loadBalancerSourceRanges: [] # the client networks that a load balancer admits, such as [192.0.2.0/24]
  externalTrafficPolicy: "" # Local preserves client addresses, which policy conditions may need
  annotations: {}

# To use the address and scheme of clients behind the ingress, add the controller's pods to
# settings.server.proxy_networks. See docs/guides/proxies.md.
ingress:
  enabled: false
  className: ""
  annotations: {} # raise the body size limit, for example with nginx.ingress.kubernetes.io/proxy-body-size: "0"
  hosts: [s3.example.com]
  tls: [] # required unless tls.enabled is false
  #  - {secretName: s3-tls, hosts: [s3.example.com]}

# The web console. See docs/guides/console.md.
console:
  enabled: false
  publicUrl: "" # the URL at which browsers reach the console, such as https://console.example.com
  service:
    type: ClusterIP
    port: 9080
    annotations: {}
  ingress: # for the host and the path of publicUrl
    enabled: false
    className: ""
    annotations: {} # raise the body size limit, as for the S3 ingress
    tls: [] # required unless tls.enabled is false

# Replication between regions. See docs/guides/regions.md.
geo:
  regions: [] # the IP address or DNS name of every region, including this region: [eu-central-1=eu.example.com:9004, …]
  secret: "" # 32 or more characters, the same in all regions
  leaving: false # refuse clients, so that the region can finish replicating before it is removed
  service:
    type: ClusterIP
    clusterIP: "" # this region's IP address in `regions`, if all regions share a Kubernetes cluster
    loadBalancerIP: "" # leave empty if `regions` has a DNS name for this region
    loadBalancerClass: ""
    loadBalancerSourceRanges: [] # the networks of the other regions
    annotations: {}

# Metrics have no authentication, and contain bucket names. They listen only on each pod's loopback address, unless
# you enable `serviceMonitor` or set `networkPolicy.metricsFrom`.
metrics:
  serviceMonitor:
    enabled: false # needs the Prometheus operator
    interval: 15s
    labels: {}
  prometheusRule:
    enabled: false # the alerts in docs/guides/monitoring.md. Enable in only one release.
    labels: {}
    runbookBaseUrl: "" # the URL of the repository's files; turns the runbook of each alert into a link
  dashboards:
    enabled: false # a ConfigMap for Grafana's dashboard sidecar. Enable in only one release.
    labels: {grafana_dashboard: "1"}
    annotations: {} # such as the folder: {grafana_folder: Rucket}

# A pod that keeps checking one or more stores from outside. See docs/guides/canary.md.
# A stack with `monitoring.canary` sets `enabled` and `config` itself.
canary:
  enabled: false
  config: "" # the configuration as JSON text, which is stored in a Secret
  existingSecret: "" # a Secret with the key config.json, in place of `config`
  size: 1Gi # the volume for the manifest, which needs only a few kilobytes
  storageClass: "" # defaults to persistence.storageClass
  resources: {}

# Restricts the node-to-node ports to the pods of this release, and the metrics to Prometheus. Ports of sidecars need a
# policy of your own.
networkPolicy:
  enabled: true
  clientsFrom: [] # the NetworkPolicy peers that may use the S3 API and the console. Empty allows all.
  # The NetworkPolicy peers that may scrape metrics. With metrics.serviceMonitor, the default is the pods of the
  # Prometheus operator in all namespaces.
  metricsFrom: []

resources: {}
#  requests: {cpu: "1", memory: 1Gi}
#  limits: {memory: 4Gi}

# An upgrade restarts a pod only if the cluster can do without it. `true` skips these checks, for an upgrade that
# repairs a broken pod. The cluster may lose its quorum during such an upgrade.
allowUnreadyPods: false

# The controller that blocks evictions while a pod lacks data, and paces rolling updates with `ok-to-stop`.
# Without the guard, Kubernetes considers only the readiness of the pods.
guard:
  enabled: true
  resources: {}

podDisruptionBudget:
  enabled: true
  maxUnavailable: 1

serviceAccount:
  create: true
  name: ""
  annotations: {}

podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
# `hard` requires a separate machine for each pod, and a pod stays Pending without one. `soft` prefers separate
# machines, and `none` has no rule. With these two, the failure of one machine can stop the cluster or lose data.
# `affinity.podAntiAffinity` replaces this rule.
podAntiAffinity: hard
# By default, pods are spread as evenly as possible over zones and Kubernetes nodes.
topologySpreadConstraints: []
terminationGracePeriodSeconds: 30

# On OpenShift, set runAsUser, runAsGroup and fsGroup to null.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

startupProbe: {periodSeconds: 5, failureThreshold: 720} # allows an hour for an index rebuild
livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
readinessProbe: {periodSeconds: 5, timeoutSeconds: 6, failureThreshold: 2}

# The jobs that prepare an upgrade or a rollback, and `helm test`
hooks:
  timeoutSeconds: 86400 # the time limit for moving data. Set `helm upgrade --timeout` to match.
  resources: {}
