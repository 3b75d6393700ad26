{{- $name := include "rucket.fullname" . }}
{{- $pod := include "rucket.pod" . }}
{{- $before := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $restarts := and $before (ne (dig "metadata" "annotations" "checksum/pod" "" $before) (sha256sum $pod)) }}
{{- if and $restarts (not .Values.allowUnreadyPods) }}
{{- include "rucket.requireReadyPods" . }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "rucket.labels" . | nindent 4 }}
  annotations:
    checksum/pod: {{ sha256sum $pod }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $name }}-headless
  podManagementPolicy: Parallel # nodes wait for each other at the first start
  persistentVolumeClaimRetentionPolicy: {whenDeleted: {{ .Values.persistence.whenDeleted }}, whenScaled: Retain}
  selector:
    matchLabels: {{- include "rucket.selector" . | nindent 6 }}
  template: {{- $pod | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels: {{- include "rucket.selector" . | nindent 10 }}
        {{- with .Values.persistence.annotations }}
        annotations: {{- toYaml . | nindent 10 }}
        {{- end }}
      spec:
        accessModes: {{- toYaml .Values.persistence.accessModes | nindent 10 }}
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ .Values.persistence.size }}}}
