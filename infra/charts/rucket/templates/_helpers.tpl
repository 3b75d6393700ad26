{{- define "rucket.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 36 | trimSuffix "-" -}}
{{- end -}}

{{/* Nodes are called as their pods, and have names of up to 40 characters. */}}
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
app.kubernetes.io/name: {{ include "rucket.name" . }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end -}}

{{- define "rucket.labels" -}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
{{ include "rucket.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- define "rucket.image" -}}
{{- if .Values.image.digest -}}
{{- printf "%s@%s" .Values.image.repository .Values.image.digest -}}
{{- else -}}
{{- printf "%s:%s" .Values.image.repository (default .Chart.AppVersion .Values.image.tag) -}}
{{- end -}}
{{- end -}}

{{- define "rucket.secret" -}}
{{- default (include "rucket.fullname" .) .Values.auth.existingSecret -}}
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

{{- define "rucket.scheme" -}}
{{- ternary "https" "http" (not (empty .Values.tls.existingSecret)) -}}
{{- end -}}

{{/* A value as TOML: JSON but for its objects. */}}
{{- define "rucket.toml" -}}
{{- if kindIs "map" . -}}
{ {{- range $index, $key := keys . | sortAlpha }}{{ if $index }}, {{ end }}{{ toJson $key }} = {{ include "rucket.toml" (index $ $key) }}{{ end -}} }
{{- else if kindIs "slice" . -}}
[{{- range $index, $each := . }}{{ if $index }}, {{ end }}{{ include "rucket.toml" $each }}{{ end -}}]
{{- else -}}
{{ toJson . }}
{{- end -}}
{{- end -}}

{{/* The sections of rucket.toml, without the number of nodes: it restarts no pod. */}}
{{- define "rucket.settings" -}}
{{- $settings := dict
  "server" (dict "bind" "0.0.0.0:9000" "region" .Values.region)
  "storage" (dict "data_dir" "/data" "finish_upgrades" "manual")
  "metrics" (dict "bind" "0.0.0.0" "port" 9001)
  "logging" (dict "format" "json") -}}
{{- if gt (int .Values.replicaCount) 1 -}}
{{- $_ := set $settings "cluster" (dict "discover" (printf "dns:%s:9002" (include "rucket.podsDomain" .))) -}}
{{- end -}}
{{- if .Values.tls.existingSecret -}}
{{- $_ := set $settings.server "tls_cert" "/tls/tls.crt" -}}
{{- $_ := set $settings.server "tls_key" "/tls/tls.key" -}}
{{- end -}}
{{- if .Values.geo.regions -}}
{{- $_ := set $settings "geo" (dict "regions" .Values.geo.regions "bind" "0.0.0.0:9004") -}}
{{- end -}}
{{- with .Values.backup }}
{{- if .target -}}
{{- $backup := dict "target" .target "interval_s" .interval "keep" .keep -}}
{{- if hasPrefix "s3://" .target -}}
{{- $_ := set $backup "url" (required "backup.url is missing: of the S3 endpoint that has the bucket of backup.target" .url) -}}
{{- $_ := set $backup "region" .region -}}
{{- end -}}
{{- $_ := set $settings "backup" $backup -}}
{{- end -}}
{{- end -}}
{{- with .Values.tracing }}
{{- if .url -}}
{{- $_ := set $settings "tracing" (dict "url" .url "sample_ratio" .sampleRatio) -}}
{{- end -}}
{{- end -}}
{{- /* What values of an earlier release lack is nil here: the server has its own default. */ -}}
{{- range $section := $settings -}}
{{- range $key, $value := $section -}}
{{- if kindIs "invalid" $value -}}
{{- $_ := unset $section $key -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson (mergeOverwrite $settings (deepCopy .Values.settings)) -}}
{{- end -}}

{{/* Root credentials and shared secrets, as settings of the server. */}}
{{- define "rucket.secretSettings" -}}
{{- $secret := include "rucket.secret" . -}}
- name: RUCKET__AUTH__ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: access_key}}
- name: RUCKET__AUTH__SECRET_KEY
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: secret_key}}
{{- if gt (int .Values.replicaCount) 1 }}
- name: RUCKET__CLUSTER__SECRET
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: cluster_secret}}
{{- end }}
{{- if .Values.geo.regions }}
- name: RUCKET__GEO__SECRET
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: region_secret}}
{{- end }}
{{- if hasPrefix "s3://" (default "" (.Values.backup).target) }}
{{- $backup := required "backup.existingSecret is missing: it has access_key and secret_key of a user of backup.url" .Values.backup.existingSecret }}
- name: RUCKET__BACKUP__ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ $backup }}, key: access_key}}
- name: RUCKET__BACKUP__SECRET_KEY
  valueFrom: {secretKeyRef: {name: {{ $backup }}, key: secret_key}}
{{- end }}
{{- with (.Values.tracing).existingSecret }}
- name: RUCKET__TRACING__HEADERS
  valueFrom: {secretKeyRef: {name: {{ . }}, key: headers}}
{{- end }}
{{- with (.Values.encryption).existingSecret }}
- name: RUCKET__STORAGE__ENCRYPTION__MASTER_KEY
  valueFrom: {secretKeyRef: {name: {{ . }}, key: master_key}}
- name: RUCKET__STORAGE__ENCRYPTION__PREVIOUS_KEYS
  valueFrom: {secretKeyRef: {name: {{ . }}, key: previous_keys, optional: true}}
{{- end }}
{{- if (.Values.encryption).enabled }}
- {name: RUCKET__STORAGE__ENCRYPTION__ENABLED, value: "true"}
{{- end }}
{{- end -}}

{{/* What commands sign with that ask the cluster. */}}
{{- define "rucket.clientCredentials" -}}
{{- $secret := include "rucket.secret" . -}}
- name: RUCKET_ACCESS_KEY
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: access_key}}
- name: RUCKET_SECRET_KEY
  valueFrom: {secretKeyRef: {name: {{ $secret }}, key: secret_key}}
{{- if .Values.tls.existingSecret }}
- {name: SSL_CERT_FILE, value: /tls/ca.crt}
{{- end }}
{{- end -}}

{{/* Where its script finds the API of Kubernetes. Only init containers and jobs have the token. */}}
{{- define "rucket.apiToken" -}}
name: kubernetes
projected:
  defaultMode: 0440
  sources:
    - serviceAccountToken: {path: token, expirationSeconds: 3600}
    - configMap: {name: kube-root-ca.crt, items: [{key: ca.crt, path: ca.crt}]}
{{- end -}}

{{- define "rucket.hookAnnotations" -}}
helm.sh/hook: pre-upgrade
helm.sh/hook-weight: {{ . | quote }}
helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end -}}

{{/* A job with a script of `files`; with `account` it may ask the API of Kubernetes. */}}
{{- define "rucket.hook" -}}
{{- $root := .root }}
{{- $name := printf "%s-%s" (include "rucket.fullname" $root) .job }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}
  labels: {{- include "rucket.labels" $root | nindent 4 }}
  annotations: {{- include "rucket.hookAnnotations" .weight | nindent 4 }}
data:
  {{ .script }}: |
    {{- $root.Files.Get (printf "files/%s" .script) | nindent 4 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "rucket.labels" $root | nindent 4 }}
  annotations: {{- include "rucket.hookAnnotations" (add1 .weight) | nindent 4 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ $root.Values.hooks.timeoutSeconds }}
  template:
    metadata:
      labels: {app.kubernetes.io/component: {{ .job }}}
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      {{- with .account }}
      serviceAccountName: {{ . }}
      {{- end }}
      securityContext: {{- toYaml $root.Values.podSecurityContext | nindent 8 }}
      {{- with $root.Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $root.Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $root.Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: {{ .job }}
          image: {{ include "rucket.image" $root }}
          imagePullPolicy: {{ $root.Values.image.pullPolicy }}
          command: [python3, /scripts/{{ .script }}]
          securityContext: {{- toYaml $root.Values.securityContext | nindent 12 }}
          {{- with $root.Values.hooks.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          env:
            {{- range $key, $value := .env }}
            - {name: {{ $key }}, value: {{ $value | quote }}}
            {{- end }}
            {{- if not .account }}
            {{- include "rucket.clientCredentials" $root | nindent 12 }}
            {{- end }}
          volumeMounts:
            - {name: scripts, mountPath: /scripts}
            - {name: tmp, mountPath: /tmp}
            {{- if .account }}
            - {name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
            {{- else if $root.Values.tls.existingSecret }}
            - {name: tls, mountPath: /tls}
            {{- end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: scripts, configMap: {name: {{ $name }}}}
        {{- if .account }}
        - {{- include "rucket.apiToken" $root | nindent 10 }}
        {{- else if $root.Values.tls.existingSecret }}
        - {name: tls, secret: {secretName: {{ $root.Values.tls.existingSecret }}, defaultMode: 0440}}
        {{- end }}
{{- end -}}
