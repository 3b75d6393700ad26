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
{{- range $suffix, $operator := dict "unverified" "NotIn" "unverified-0" "In" }}
---
# Pods whose data the guard has not verified cannot be evicted. This budget normally selects no pod.
# Kubernetes counts the StatefulSet's unselected pods as unavailable. Pod 0 has a separate budget, so neither
# budget can select all pods or allow an eviction. AKS and Gatekeeper would reject a limit of zero.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}-{{ $suffix }}
  labels: {{- include "rucket.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    {{- include "rucket.serverSelector" $ | nindent 4 }}
      - {key: rucket/state, operator: DoesNotExist}
      - {key: statefulset.kubernetes.io/pod-name, operator: {{ $operator }}, values: ["{{ $name }}-0"]}
{{- end }}
{{- end }}
{{- end }}
