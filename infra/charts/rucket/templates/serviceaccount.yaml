{{- $name := include "rucket.fullname" . }}
{{- if .Values.serviceAccount.create }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "rucket.serviceAccount" . | quote }}
  labels: {{- include "rucket.labels" . | nindent 4 }}
  {{- with .Values.serviceAccount.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
automountServiceAccountToken: false
{{- end }}
{{- if and .Values.zones (gt (int .Values.replicaCount) 1) }}
---
# The zone of a pod is a label of its Kubernetes node.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}-zones
  labels: {{- include "rucket.labels" . | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}-zones
  labels: {{- include "rucket.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ .Release.Namespace }}-{{ $name }}-zones}
subjects:
  - {kind: ServiceAccount, name: {{ include "rucket.serviceAccount" . | quote }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
{{- /* Other pods share the namespace's default account, so it gets this role only if the values name it. */}}
{{- if and (include "rucket.isGuarded" .) (or .Values.serviceAccount.create .Values.serviceAccount.name) }}
---
# The init container opens the readiness gate of its pod, so that the pod does not depend on the guard.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-prepare
  labels: {{- include "rucket.labels" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods/status], verbs: [patch], resourceNames: {{ include "rucket.podNames" . }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-prepare
  labels: {{- include "rucket.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-prepare}
subjects:
  - {kind: ServiceAccount, name: {{ include "rucket.serviceAccount" . | quote }}, namespace: {{ quote .Release.Namespace }}}
{{- end }}
