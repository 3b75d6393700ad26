{{- if include "rucket.isGuarded" . }}
{{- $name := include "rucket.fullname" . }}
{{- /* The guard is stateless, so it leaves a failed machine sooner than after the default five minutes. */}}
{{- $tolerations := default list .Values.tolerations }}
{{- range list "node.kubernetes.io/unreachable" "node.kubernetes.io/not-ready" }}
{{- $tolerations = append $tolerations (dict "key" . "operator" "Exists" "effect" "NoExecute" "tolerationSeconds" 20) }}
{{- end }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}-guard
  labels: {{- include "rucket.labels" . | nindent 4 }}
spec:
  replicas: 1
  selector:
    matchLabels: {{- include "rucket.scriptSelector" (list . "guard") | nindent 6 }}
  template:
    metadata:
      labels: {{- include "rucket.scriptLabels" (list . "guard") | nindent 8 }}
      annotations:
        checksum/scripts: {{ (.Files.Glob "files/*.py").AsConfig | sha256sum }}
        checksum/credentials: {{ list .Values.auth.accessKey .Values.auth.secretKey | toJson | sha256sum }}
    spec:
      {{- include "rucket.scriptPod" (dict
        "root" .
        "container" "guard"
        "image" (include "rucket.image" .)
        "account" (printf "%s-guard" $name)
        "configMap" $name
        "command" (list "python3" "/scripts/guard.py")
        "env" (dict "ALLOW_UNREADY_PODS" (not (not .Values.allowUnreadyPods)))
        "resources" (.Values.guard).resources
        "tolerations" $tolerations) | nindent 6 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-guard
  labels: {{- include "rucket.labels" . | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-guard
  labels: {{- include "rucket.labels" . | nindent 4 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
  - {apiGroups: [""], resources: [pods, pods/status], verbs: [patch, delete], resourceNames: {{ include "rucket.podNames" . }}}
  - {apiGroups: [""], resources: [events], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-guard
  labels: {{- include "rucket.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-guard}
subjects: [{kind: ServiceAccount, name: {{ $name }}-guard, namespace: {{ quote .Release.Namespace }}}]
{{- end }}
