{{- if and .Values.podDisruptionBudget.enabled (gt (int .Values.replicaCount) 1) }}
{{- $name := include "rucket.fullname" . }}
{{- $isGuarded := include "rucket.isGuarded" . }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ quote $name }}
  labels: {{- include "rucket.labels" . | nindent 4 }}
spec:
  maxUnavailable: {{ .Values.podDisruptionBudget.maxUnavailable }}
  selector:
    {{- include "rucket.serverSelector" . | nindent 4 }}
    {{- if $isGuarded }}
      - {key: rucket/state, operator: In, values: [in-sync]} # Every other pod counts as unavailable.
    {{- end }}
{{- if $isGuarded }}
---
# Pods whose data the guard has not verified cannot be evicted. This budget normally selects no pod.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-unverified
  labels: {{- include "rucket.labels" . | nindent 4 }}
spec:
  maxUnavailable: 0
  selector:
    {{- include "rucket.serverSelector" . | nindent 4 }}
      - {key: rucket/state, operator: DoesNotExist}
{{- end }}
{{- end }}
