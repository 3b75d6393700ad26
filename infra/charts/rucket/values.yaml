# Each value is described here; values.schema.json refuses misspelt ones.

# For a parent chart with `condition: rucket.enabled`. This chart does not read the value itself.
enabled: true
# Shared with a parent chart. This chart reads only `global.imagePullSecrets`.
global: {}

# 1 is a single server, 3 and more are a cluster. Objects are moved before pods go.
replicaCount: 3

image:
  repository: rucket # made by `make image`; push it to a registry that your nodes reach
  tag: "" # the chart's appVersion
  digest: "" # sha256:…, in place of the tag
  pullPolicy: IfNotPresent
imagePullSecrets: []

nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
commonLabels: {} # for all objects and pods, except volume claims and extraObjects

# Credentials of the root user, and what nodes know each other by. What is left out is generated at the
# first install and kept in the Secret, also when the release is uninstalled. Tools that render the chart
# without asking Kubernetes, such as Argo CD, would generate it each time: name a Secret of yours there.
auth:
  # keys: access_key, secret_key, cluster_secret (32 or more characters), and region_secret with `geo`
  existingSecret: ""
  accessKey: admin
  secretKey: ""
  clusterSecret: ""

# What clients sign for (server.region)
region: us-east-1

# More sections of rucket.toml, by their names there: docs/settings.md
settings: {}
#  cluster: {placement: zone-aware}
#  server: {workers: 4}

# Sections that override `settings` for one pod, by its ordinal. A change restarts all pods, one at a time.
nodeSettings: {}
#  "2": {cluster: {weight: 2}}

# Environment variables: settings that are secrets, such as RUCKET__STORAGE__ENCRYPTION__MASTER_KEY
extraEnv: []
extraEnvFrom: []

# Files that settings name, such as a `ca_file`, in the pods of the store
extraVolumes: []
extraVolumeMounts: []

# More containers in the pods of the store, and more objects in the release. They are rendered as templates.
sidecars: []
extraInitContainers: []
extraObjects: []

# Backups of the whole store by schedule: docs/operations/backup.md. Other keys of [backup] go into `settings`.
backup:
  target: "" # s3://BUCKET/PREFIX, or a directory such as /backup
  interval: 24h
  keep: 7
  url: "" # of the other store's S3 endpoint
  region: us-east-1 # what requests to it are signed for
  existingSecret: "" # access_key and secret_key of a user there
  existingClaim: "" # for a directory: a volume that all pods can write to (ReadWriteMany), mounted there

# Traces of requests, by OpenTelemetry: docs/operations/monitoring.md#traces
tracing:
  url: "" # of a collector that takes OTLP over HTTP: http://collector.monitoring.svc:4318
  sampleRatio: 0.01 # of the requests that come without a trace
  existingSecret: "" # `headers` for the collector: ["authorization: Bearer …"]

# Keys that objects are encrypted under: docs/operations/encryption.md
encryption:
  existingSecret: "" # master_key, and where it has been changed, previous_keys: ["…"]
  enabled: false # every new object; else those that clients ask for

persistence:
  size: 100Gi # may be raised at any time, where the storage class allows it
  storageClass: "" # the cluster's default
  accessModes: [ReadWriteOnce]
  whenDeleted: Retain # or Delete: what `helm uninstall` does with the volumes, and with a generated Secret
  annotations: {}
  existingClaim: "" # the data volume of a single server, in place of a new claim
  # More volumes for each pod, which store blobs: docs/operations/devices.md
  devices: []
  #  - {name: disk1, size: 2Ti, storageClass: hdd, weight: 1, storageClasses: [STANDARD_IA], draining: false}
  weight: 1 # the data volume's share of new blobs if there are devices; 0 keeps it for metadata

# The zone and the name of the Kubernetes node become the pod's failure domain (cluster.location). Reading
# the zone takes a ClusterRole that may get nodes; with `false` only the name is used.
zones: true

tls:
  existingSecret: "" # of type kubernetes.io/tls; the names that it has to have are in deploy-kubernetes.md

service:
  type: ClusterIP
  port: 80
  nodePort: null
  loadBalancerClass: ""
  loadBalancerSourceRanges: [] # the clients that a load balancer lets in: [192.0.2.0/24]
  externalTrafficPolicy: "" # Local keeps the addresses of clients, which policies may ask for
  annotations: {}

ingress:
  enabled: false
  className: ""
  annotations: {} # raise the limit on bodies: nginx.ingress.kubernetes.io/proxy-body-size: "0"
  hosts: [s3.example.com]
  tls: []
  #  - {secretName: s3-tls, hosts: [s3.example.com]}

# Other regions that hold the same objects: docs/operations/regions.md
geo:
  regions: [] # one address for each, this one's included: [eu-central-1=10.96.0.50:9004, …]
  secret: "" # 32 or more characters, the same in all regions
  leaving: false # refuses clients, so that the others get the last that the region has before it goes
  service:
    type: ClusterIP
    clusterIP: "" # the address in `regions`, for regions in the same Kubernetes
    loadBalancerIP: ""
    annotations: {}

metrics:
  serviceMonitor:
    enabled: false # needs the Prometheus operator
    interval: 15s
    labels: {}
  prometheusRule:
    enabled: false # the alerts of docs/operations/monitoring.md; one release is enough for all
    labels: {}
    runbookBaseUrl: "" # the URL of the repository's files; turns the runbook of each alert into a link
  dashboards:
    enabled: false # for Grafana, in a ConfigMap that its sidecar finds; one release is enough for all
    labels: {grafana_dashboard: "1"}
    annotations: {} # such as the folder: {grafana_folder: Rucket}

# Lets only the pods of this release reach the ports between nodes.
networkPolicy:
  enabled: false
  metricsFrom: [] # who may read metrics, as peers of a NetworkPolicy; everybody if empty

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
# Keeps pods on different machines: soft, hard (a pod stays Pending otherwise) or none.
# `affinity.podAntiAffinity` replaces this rule.
podAntiAffinity: soft
# By default pods are spread over zones and Kubernetes nodes, as evenly as can be.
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

startupProbe: {periodSeconds: 5, failureThreshold: 720} # an hour, in which an index may be rebuilt
livenessProbe: {periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6}
readinessProbe: {periodSeconds: 5, timeoutSeconds: 6, failureThreshold: 2}

# The jobs that prepare an upgrade or a rollback, and `helm test`
hooks:
  timeoutSeconds: 86400 # for moving objects; `helm upgrade --timeout` has to be as long
  resources: {}
