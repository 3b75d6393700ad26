{{- $name := include "rucket.fullname" . }}
{{- $pod := include "rucket.pod" . }}
{{- $before := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $restarts := and $before (ne (dig "metadata" "annotations" "checksum/pod" "" $before) (sha256sum $pod)) }}
{{- if $restarts }}
{{- include "rucket.requireTlsChoice" (list . $before) }}
{{- include "rucket.requireSeparateMachines" . }}
{{- end }}
{{- if and $restarts (not .Values.allowUnreadyPods) }}
{{- include "rucket.requireReadyPods" . }}
{{- end }}
{{- include "rucket.validateVolumes" . }}
{{- include "rucket.validateParity" (list . $before) }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ quote $name }}
  labels: {{- include "rucket.labels" . | nindent 4 }}
  annotations:
    checksum/pod: {{ sha256sum $pod }}
    rucket/drains-on-rollback: "true"
    {{- with include "rucket.parityDisks" . }}
    rucket/parity-disks: {{ quote . }}
    {{- end }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  podManagementPolicy: Parallel # nodes wait for each other at the first start
  persistentVolumeClaimRetentionPolicy: {whenDeleted: {{ .Values.persistence.whenDeleted }}, whenScaled: Retain}
  selector:
    matchLabels: {{- include "rucket.selector" . | nindent 6 }}
  template: {{- $pod | nindent 4 }}
  {{- with include "rucket.claims" . | fromJsonArray }}
  volumeClaimTemplates:
    {{- range . }}
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: {{ quote .name }}
        {{- /* Claim templates are immutable, so they do not get commonLabels. */}}
        labels: {{- include "rucket.selector" $ | nindent 10 }}
        {{- with .annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: {{- toYaml .accessModes | nindent 10 }}
        {{- with .storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: {requests: {storage: {{ quote .size }}}}
    {{- end }}
  {{- end }}
