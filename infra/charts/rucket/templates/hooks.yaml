{{- /*
Jobs before an upgrade, each only if there is something for it to do. Which that is, the StatefulSet in the
cluster tells: tools that don't ask it run neither.
*/}}
{{- $name := include "rucket.fullname" . }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if $set }}
{{- $before := int $set.spec.replicas }}
{{- $claim := index $set.spec.volumeClaimTemplates 0 }}
{{- if and (gt $before (int .Values.replicaCount)) (lt (int .Values.replicaCount) 3) }}
{{- fail (printf "replicaCount: a cluster keeps 3 nodes or more, and %s has %d" $name $before) }}
{{- end }}
{{- if and (eq $before 1) (gt (int .Values.replicaCount) 1) }}
{{- fail (printf "replicaCount: %s is a single server, which can't become a cluster in place; install another release, and copy the objects by S3" $name) }}
{{- end }}
{{- if gt $before (int .Values.replicaCount) }}
{{ include "rucket.hook" (dict "root" . "job" "remove-nodes" "weight" 0 "script" "remove_nodes.py" "env" (dict
  "RELEASE" $name
  "REPLICAS" (toString .Values.replicaCount)
  "URL" (printf "%s://%s-0.%s:9000" (include "rucket.scheme" .) $name (include "rucket.podsDomain" .)))) }}
{{- end }}
{{- if ne $claim.spec.resources.requests.storage .Values.persistence.size }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-enlarge-volumes
  labels: {{- include "rucket.labels" . | nindent 4 }}
  annotations: {{- include "rucket.hookAnnotations" 1 | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-enlarge-volumes
  labels: {{- include "rucket.labels" . | nindent 4 }}
  annotations: {{- include "rucket.hookAnnotations" 1 | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [list, patch]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ $name }}], verbs: [delete, list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-enlarge-volumes
  labels: {{- include "rucket.labels" . | nindent 4 }}
  annotations: {{- include "rucket.hookAnnotations" 1 | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-enlarge-volumes}
subjects: [{kind: ServiceAccount, name: {{ $name }}-enlarge-volumes, namespace: {{ .Release.Namespace }}}]
{{ include "rucket.hook" (dict "root" . "job" "enlarge-volumes" "weight" 2 "script" "enlarge_volumes.py" "account" (printf "%s-enlarge-volumes" $name) "env" (dict
  "NAMESPACE" .Release.Namespace
  "NAME" $name
  "SIZE" .Values.persistence.size)) }}
{{- end }}
{{- end }}
