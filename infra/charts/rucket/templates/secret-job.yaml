{{- /*
Creates the Secrets if the chart is rendered without access to Kubernetes. See "rucket.keysForJob".
The job is not a hook, because such renderings often omit the hooks.
*/}}
{{- $keys := include "rucket.keysForJob" . }}
{{- $tlsNames := include "rucket.certificateForJob" . }}
{{- if or $keys $tlsNames }}
{{- $name := include "rucket.fullname" $ }}
{{- $secrets := compact (list (and $keys $name) (and $tlsNames (include "rucket.tlsSecret" $))) }}
{{- $template := dict
  "metadata" (dict "labels" (include "rucket.scriptLabels" (list $ "create-secret") | fromYaml))
  "spec" (merge (dict "restartPolicy" "OnFailure") (include "rucket.scriptPod" (dict
    "root" $
    "container" "create-secret"
    "image" (include "rucket.image" $)
    "account" (printf "%s-create-secret" $name)
    "configMap" $name
    "command" (concat (list "python3" "/scripts/create_secret.py") (compact (splitList " " $keys)))
    "env" (dict "ACCESS_KEY" $.Values.auth.accessKey "RELEASE" $.Release.Name "TLS_NAMES" $tlsNames)
    "resources" $.Values.hooks.resources
    "tolerations" $.Values.tolerations) | fromYaml)) }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* The pod template of a job is immutable, so each template needs its own name. */}}
  name: {{ $name }}-create-secret-{{ toJson $template | sha256sum | trunc 8 }}
  labels: {{- include "rucket.labels" $ | nindent 4 }}
spec:
  template: {{- toYaml $template | nindent 4 }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-create-secret
  labels: {{- include "rucket.labels" $ | nindent 4 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-create-secret
  labels: {{- include "rucket.labels" $ | nindent 4 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]} # Kubernetes cannot restrict this verb to a name.
  - {apiGroups: [""], resources: [secrets], resourceNames: {{ toJson $secrets }}, verbs: [get, patch]}
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}], verbs: [get]}
  - {apiGroups: [""], resources: [pods], verbs: [list]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-create-secret
  labels: {{- include "rucket.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-create-secret}
subjects: [{kind: ServiceAccount, name: {{ $name }}-create-secret, namespace: {{ quote $.Release.Namespace }}}]
{{- end }}
