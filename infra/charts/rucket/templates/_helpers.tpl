{{- define "rucket.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 36 | trimSuffix "-" -}}
{{- end -}}

{{/* Nodes are named after their pods, and a node name is limited to 40 characters. */}}
{{- define "rucket.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 36 | trimSuffix "-" -}}
{{- else if contains (include "rucket.name" .) .Release.Name -}}
{{- .Release.Name | trunc 36 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "rucket.name" .) | trunc 36 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "rucket.selector" -}}
app.kubernetes.io/name: {{ include "rucket.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* The labels of an object. Takes the root context and further labels, which take precedence. */}}
{{- define "rucket.labelsWith" -}}
{{- $root := first . -}}
{{- $standard := dict
  "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_")
  "app.kubernetes.io/version" $root.Chart.AppVersion
  "app.kubernetes.io/managed-by" $root.Release.Service -}}
{{- $selector := include "rucket.selector" $root | fromYaml -}}
{{- mergeOverwrite (dict) (default dict $root.Values.commonLabels) $standard $selector (default dict (last .)) | toYaml -}}
{{- end -}}

{{- define "rucket.labels" -}}
{{- include "rucket.labelsWith" (list . dict) -}}
{{- end -}}

{{/* "true" if the guard runs. Values that are reused from an older release have no `guard`. */}}
{{- define "rucket.isGuarded" -}}
{{- if and (gt (int .Values.replicaCount) 1) (ne (toString (.Values.guard).enabled) "false") }}true{{ end -}}
{{- end -}}

{{/* "true" if a live StatefulSet runs a cluster. `kubectl scale` can make its replicas misleading. */}}
{{- define "rucket.runsCluster" -}}
{{- range .spec.template.spec.containers }}{{ range .ports }}{{ if eq (toString .name) "metadata" }}true{{ end }}{{ end }}{{ end -}}
{{- end -}}

{{- define "rucket.imagePullSecrets" -}}
{{- $secrets := list -}}
{{- range concat (default list .Values.imagePullSecrets) (default list (.Values.global).imagePullSecrets) -}}
{{- $secrets = append $secrets (ternary (dict "name" .) . (kindIs "string" .)) -}}
{{- end -}}
{{- with $secrets }}{{ uniq . | toYaml }}{{ end -}}
{{- end -}}

{{- define "rucket.image" -}}
{{- if .Values.image.digest -}}
{{- printf "%s@%s" .Values.image.repository .Values.image.digest -}}
{{- else -}}
{{- printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) -}}
{{- end -}}
{{- end -}}

{{- define "rucket.serviceAccount" -}}
{{- if .Values.serviceAccount.create -}}
{{- default (include "rucket.fullname" .) .Values.serviceAccount.name -}}
{{- else -}}
{{- default "default" .Values.serviceAccount.name -}}
{{- end -}}
{{- end -}}

{{- define "rucket.podsDomain" -}}
{{- printf "%s-headless.%s.svc.%s" (include "rucket.fullname" .) .Release.Namespace .Values.clusterDomain -}}
{{- end -}}

{{/* Renders a value as TOML, which differs from JSON only in the syntax of objects. */}}
{{- define "rucket.toml" -}}
{{- if kindIs "map" . -}}
{ {{- range $index, $key := keys . | sortAlpha }}{{ if $index }}, {{ end }}{{ toJson $key }} = {{ include "rucket.toml" (index $ $key) }}{{ end -}} }
{{- else if kindIs "slice" . -}}
[{{- range $index, $each := . }}{{ if $index }}, {{ end }}{{ include "rucket.toml" $each }}{{ end -}}]
{{- else -}}
{{ toJson . }}
{{- end -}}
{{- end -}}

{{/* The sections of rucket.toml. The node count is omitted, so that scaling restarts no pod. */}}
{{- define "rucket.settings" -}}
{{- $settings := dict
  "server" (dict "bind" "0.0.0.0:9000" "region" .Values.region)
  "storage" (dict "data_dir" "/data" "finish_upgrades" "manual")
  "metrics" (dict "bind" (ternary "127.0.0.1" "0.0.0.0" (empty (include "rucket.scrapers" .))) "port" 9001)
  "logging" (dict "format" "json") -}}
{{- if gt (int .Values.replicaCount) 1 -}}
{{- $_ := set $settings "cluster" (dict "discover" (printf "dns:%s:9002" (include "rucket.podsDomain" .))) -}}
{{- end -}}
{{- if include "rucket.tlsSecret" . -}}
{{- $_ := set $settings.server "tls_cert" "/tls/tls.crt" -}}
{{- $_ := set $settings.server "tls_key" "/tls/tls.key" -}}
{{- end -}}
{{- if (.Values.console).enabled -}}
{{- $_ := set $settings "console" (dict "enabled" true "bind" "0.0.0.0:9080" "public_url" .Values.console.publicUrl) -}}
{{- end -}}
{{- if .Values.geo.regions -}}
{{- $_ := set $settings "geo" (dict "regions" .Values.geo.regions "bind" "0.0.0.0:9004") -}}
{{- end -}}
{{- if .Values.persistence.parity -}}
{{- $_ := unset $settings.storage "data_dir" -}}
{{- $_ := set $settings "machine" (dict "disks" (include "rucket.parityDisks" . | splitList " ")) -}}
{{- end -}}
{{- with and (not .Values.persistence.parity) .Values.persistence.devices -}}
{{- $weight := $.Values.persistence.weight -}}
{{- $devices := list (dict "path" "/data/blobs" "weight" (ternary 1 $weight (kindIs "invalid" $weight))) -}}
{{- range . -}}
{{- $device := merge (dict "path" (printf "/devices/%s/rucket" .name)) (pick . "weight" "draining") -}}
{{- with .storageClasses }}{{ $_ := set $device "storage_classes" . }}{{ end -}}
{{- $devices = append $devices $device -}}
{{- end -}}
{{- $_ := set $settings.storage "devices" $devices -}}
{{- end -}}
{{- with .Values.backup }}
{{- if .target -}}
{{- $backup := dict "target" .target "interval_s" .interval "keep" .keep -}}
{{- if hasPrefix "s3://" .target -}}
{{- $_ := set $backup "url" (required "backup.url is missing. Set it to the S3 endpoint that hosts the bucket in backup.target" .url) -}}
{{- $_ := set $backup "region" .region -}}
{{- end -}}
{{- $_ := set $settings "backup" $backup -}}
{{- end -}}
{{- end -}}
{{- with .Values.database }}
{{- if or .url .existingSecret -}}
{{- $database := dict "url" (required "database.url is missing. Set it, or remove database.existingSecret" .url) -}}
{{- if regexMatch "^[a-z]+://[^/?@:]*:[^?]*@|password=" .url -}}
{{- fail "database.url contains a password, which would be readable in a ConfigMap. Use database.existingSecret" -}}
{{- end -}}
{{- if eq (int $.Values.replicaCount) 1 -}}
{{- fail "database.url needs a cluster. Set replicaCount to 3 or more" -}}
{{- end -}}
{{- if .existingSecret }}{{ $_ := set $database "password_file" "/database/password" }}{{ end -}}
{{- $_ := set $settings "database" $database -}}
{{- end -}}
{{- end -}}
{{- with .Values.tracing }}
{{- if .url -}}
{{- $_ := set $settings "tracing" (dict "url" .url "sample_ratio" .sampleRatio) -}}
{{- end -}}
{{- end -}}
{{- with include "rucket.declarations" . | fromJson -}}
{{- $_ := set $settings "declare" . -}}
{{- end -}}
{{- /* Values that an earlier release lacks are nil here, so the server uses its default. */ -}}
{{- range $section := $settings -}}
{{- range $key, $value := $section -}}
{{- if kindIs "invalid" $value -}}
{{- $_ := unset $section $key -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson (mergeOverwrite $settings (deepCopy .Values.settings)) -}}
{{- end -}}

{{/* A settings file. Takes the root context and the sections that one pod overrides. */}}
{{- define "rucket.settingsFile" -}}
{{- $root := first . }}
{{- range $section, $values := mergeOverwrite (include "rucket.settings" $root | fromJson) (deepCopy (last .)) }}
[{{ $section }}]
{{- if and (eq $section "cluster") (gt (int $root.Values.replicaCount) 1) }}
expect_nodes = {{ $root.Values.replicaCount }}
{{- end }}
{{- range $key, $value := $values }}
{{ $key }} = {{ include "rucket.toml" $value }}
{{- end }}
{{ end }}
{{- end -}}

{{/* Root credentials and shared secrets, as settings of the server. */}}
{{- define "rucket.secretSettings" -}}
{{- $secret := include "rucket.secret" . -}}
{{- $clusterSecret := include "rucket.secretWith" (list . .Values.auth.clusterSecret) -}}
- name: RUCKET__AUTH__ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: access_key}}
- name: RUCKET__AUTH__SECRET_KEY
  valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: secret_key}}
{{- if gt (int .Values.replicaCount) 1 }}
- name: RUCKET__CLUSTER__SECRET
  valueFrom: {secretKeyRef: {name: {{ quote $clusterSecret }}, key: cluster_secret}}
{{- end }}
{{- if .Values.geo.regions }}
- name: RUCKET__GEO__SECRET
  valueFrom: {secretKeyRef: {name: {{ include "rucket.secretWith" (list . .Values.geo.secret) | quote }}, key: region_secret}}
{{- end }}
{{- if hasPrefix "s3://" (default "" (.Values.backup).target) }}
{{- $backup := required "backup.existingSecret is missing. Set it to a Secret with the access_key and secret_key for backup.url" .Values.backup.existingSecret }}
- name: RUCKET__BACKUP__ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ quote $backup }}, key: access_key}}
- name: RUCKET__BACKUP__SECRET_KEY
  valueFrom: {secretKeyRef: {name: {{ quote $backup }}, key: secret_key}}
{{- end }}
{{- with (.Values.tracing).existingSecret }}
- name: RUCKET__TRACING__HEADERS
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: headers}}
{{- end }}
{{- with (.Values.encryption).existingSecret }}
- name: RUCKET__STORAGE__ENCRYPTION__MASTER_KEY
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: master_key}}
- name: RUCKET__STORAGE__ENCRYPTION__PREVIOUS_KEYS
  valueFrom: {secretKeyRef: {name: {{ quote . }}, key: previous_keys, optional: true}}
{{- end }}
{{- if (.Values.encryption).enabled }}
- {name: RUCKET__STORAGE__ENCRYPTION__ENABLED, value: "true"}
{{- end }}
{{- end -}}

{{/* The credentials with which commands sign their requests to the cluster. */}}
{{- define "rucket.clientCredentials" -}}
{{- $secret := include "rucket.secret" . -}}
- name: RUCKET_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: access_key}}
- name: RUCKET_SECRET_KEY
  valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: secret_key}}
{{- if include "rucket.tlsSecret" . }}
- {name: SSL_CERT_FILE, value: /tls/ca.crt}
{{- end }}
{{- end -}}

{{/* Gives a script access to the Kubernetes API. The server container never has the token. */}}
{{- define "rucket.apiToken" -}}
name: kubernetes
projected:
  defaultMode: 0440
  sources:
    - serviceAccountToken: {path: token, expirationSeconds: 3600}
    - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
{{- end -}}
