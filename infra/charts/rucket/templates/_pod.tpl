{{/* The template of the StatefulSet's pods: all restart when it changes. */}}
{{- define "rucket.pod" -}}
{{- $name := include "rucket.fullname" . }}
{{- $isCluster := gt (int .Values.replicaCount) 1 }}
{{- $scheme := include "rucket.scheme" . -}}
metadata:
  labels:
    {{- include "rucket.selector" . | nindent 4 }}
    {{- with .Values.podLabels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
  annotations:
    checksum/settings: {{ include "rucket.settings" . | sha256sum }}
    checksum/credentials: {{ list .Values.auth.accessKey .Values.auth.secretKey .Values.auth.clusterSecret .Values.geo.secret | toJson | sha256sum }}
    {{- if .Values.geo.leaving }}
    rucket/leaving: "true" # pods restart, which ends the connections of clients
    {{- end }}
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  serviceAccountName: {{ include "rucket.serviceAccount" . }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
  securityContext: {{- toYaml .Values.podSecurityContext | nindent 4 }}
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ . }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.affinity }}
  affinity: {{- toYaml . | nindent 4 }}
  {{- end }}
  topologySpreadConstraints:
    {{- with .Values.topologySpreadConstraints }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "rucket.selector" $ | nindent 10 }}
    {{- end }}
    {{- end }}
  {{- if $isCluster }}
  initContainers:
    - name: prepare
      image: {{ include "rucket.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [python3, /config/prepare_pod.py]
      terminationMessagePolicy: FallbackToLogsOnError
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
      env:
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: PODS_URL, value: "{{ $scheme }}://{}.{{ include "rucket.podsDomain" . }}:9000"}
        {{- include "rucket.clientCredentials" . | nindent 8 }}
      {{- with .Values.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - {name: config, mountPath: /config}
        - {name: settings, mountPath: /etc/rucket}
        - {name: tmp, mountPath: /tmp}
        {{- if .Values.zones }}
        - {name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
        {{- end }}
        {{- if .Values.tls.existingSecret }}
        - {name: tls, mountPath: /tls}
        {{- end }}
  {{- end }}
  containers:
    - name: rucket
      image: {{ include "rucket.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      terminationMessagePolicy: FallbackToLogsOnError
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
      env:
        {{- include "rucket.secretSettings" . | nindent 8 }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.extraEnvFrom }}
      envFrom: {{- toYaml . | nindent 8 }}
      {{- end }}
      ports:
        - {name: s3, containerPort: 9000}
        - {name: metrics, containerPort: 9001}
        {{- if $isCluster }}
        - {name: metadata, containerPort: 9002}
        - {name: objects, containerPort: 9003}
        {{- end }}
        {{- if .Values.geo.regions }}
        - {name: region, containerPort: 9004}
        {{- end }}
      lifecycle:
        preStop: {exec: {command: [sleep, "5"]}} # until Services lead no new connection here
      startupProbe:
        httpGet: {path: /minio/health/live, port: s3, scheme: {{ upper $scheme }}}
        {{- toYaml .Values.startupProbe | nindent 8 }}
      livenessProbe:
        httpGet: {path: /minio/health/live, port: s3, scheme: {{ upper $scheme }}}
        {{- toYaml .Values.livenessProbe | nindent 8 }}
      readinessProbe:
        httpGet: {path: /minio/health/ready, port: s3, scheme: {{ upper $scheme }}}
        {{- toYaml .Values.readinessProbe | nindent 8 }}
      {{- with .Values.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: settings, mountPath: /etc/rucket}
        - {name: tmp, mountPath: /tmp}
        {{- if .Values.tls.existingSecret }}
        - {name: tls, mountPath: /tls}
        {{- end }}
        {{- if (.Values.backup).existingClaim }}
        - {name: backup, mountPath: {{ .Values.backup.target | quote }}}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    {{- if $isCluster }}
    - {name: config, configMap: {name: {{ $name }}}}
    - {name: settings, emptyDir: {}}
    {{- else }}
    - {name: settings, configMap: {name: {{ $name }}, items: [{key: rucket.toml, path: rucket.toml}]}}
    {{- end }}
    {{- if and $isCluster .Values.zones }}
    - {{- include "rucket.apiToken" . | nindent 6 }}
    {{- end }}
    {{- with .Values.tls.existingSecret }}
    - {name: tls, secret: {secretName: {{ . }}, defaultMode: 0440}}
    {{- end }}
    {{- with (.Values.backup).existingClaim }}
    {{- if not (hasPrefix "/" $.Values.backup.target) }}
    {{- fail "backup.existingClaim is for a directory: name it in backup.target, such as /backup" }}
    {{- end }}
    - {name: backup, persistentVolumeClaim: {claimName: {{ . }}}}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}

{{/*
Refuses a restart of the pods that may cost the quorum. Kubernetes begins with the highest number and waits for
each pod that it has restarted, but it doesn't look at those with lower numbers.
*/}}
{{- define "rucket.requireReadyPods" -}}
{{- $name := include "rucket.fullname" . }}
{{- $unready := list }}
{{- range until (int .Values.replicaCount) }}
{{- $pod := printf "%s-%d" $name . }}
{{- $isReady := false }}
{{- $found := lookup "v1" "Pod" $.Release.Namespace $pod }}
{{- range dig "status" "conditions" list $found }}
{{- if and (eq .type "Ready") (eq .status "True") (not $found.metadata.deletionTimestamp) }}
{{- $isReady = true }}
{{- end }}
{{- end }}
{{- if not $isReady }}
{{- $unready = append $unready $pod }}
{{- else if $unready }}
{{- fail (printf "pod %s isn't ready, and this upgrade would restart %s meanwhile; nothing was changed. Mend it first (kubectl -n %s describe pod %s), or go on without a quorum for a while: --set allowUnreadyPods=true" (first $unready) $pod $.Release.Namespace (first $unready)) }}
{{- end }}
{{- end }}
{{- end -}}
