{{/* "true" if Helm has access to Kubernetes. With access, even an empty list of Secrets is not an empty map. */}}
{{- define "rucket.readsSecrets" -}}
{{- if or (lookup "v1" "Secret" .Release.Namespace (include "rucket.fullname" .)) (lookup "v1" "Secret" .Release.Namespace "") }}true{{ end -}}
{{- end -}}

{{/*
The keys that a job must generate in the cluster, separated by spaces.

`helm template` and Argo CD cannot read the existing Secret, so each rendering would replace a generated value. Such a
rendering therefore omits the Secret. It cannot merely omit the generated keys, because `kubectl apply` would then remove
the keys that an earlier chart has rendered.
*/}}
{{- define "rucket.keysForJob" -}}
{{- $keys := list -}}
{{- if not .Values.auth.secretKey }}{{ $keys = append $keys "secret_key" }}{{ end -}}
{{- if and (gt (int .Values.replicaCount) 1) (not .Values.auth.clusterSecret) }}{{ $keys = append $keys "cluster_secret" }}{{ end -}}
{{- if and $keys (not .Values.auth.existingSecret) -}}
{{- if not (include "rucket.readsSecrets" .) -}}
{{- join " " $keys -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The name of the Secret that holds a value. Takes the root context and the value, which is empty if it is generated. */}}
{{- define "rucket.secretWith" -}}
{{- $root := first . -}}
{{- default (include "rucket.fullname" $root) $root.Values.auth.existingSecret -}}
{{- if and (last .) (include "rucket.keysForJob" $root) }}-values{{ end -}}
{{- end -}}

{{/* The name of the Secret with the root credentials. */}}
{{- define "rucket.secret" -}}
{{- include "rucket.secretWith" (list . .Values.auth.secretKey) -}}
{{- end -}}

{{/*
"true" if new pods could not use the admin API of the running pods, because the root key or the CA differs.
Takes the root context and the live StatefulSet.
*/}}
{{- define "rucket.accessChanges" -}}
{{- $root := first . -}}
{{- $auth := $root.Values.auth -}}
{{- $pod := (last .).spec.template.spec -}}
{{- $names := dict "root" "" "tls" "" "newRoot" (include "rucket.secret" $root) "newTls" (include "rucket.tlsSecret" $root) -}}
{{- range $pod.containers }}{{ range .env }}{{ if eq .name "RUCKET__AUTH__SECRET_KEY" }}{{ $_ := set $names "root" (dig "valueFrom" "secretKeyRef" "name" "" .) }}{{ end }}{{ end }}{{ end -}}
{{- range $pod.volumes }}{{ if eq .name "tls" }}{{ $_ := set $names "tls" (dig "secret" "secretName" "" .) }}{{ end }}{{ end -}}
{{- $data := dict -}}
{{- range $role, $name := $names -}}
{{- $_ := set $data $role (dig "data" dict (default dict (and $name (lookup "v1" "Secret" $root.Release.Namespace $name)))) -}}
{{- end -}}
{{- $keys := pick $data.newRoot "access_key" "secret_key" -}}
{{- if not $auth.existingSecret -}}
{{- $_ := set $keys "access_key" (b64enc $auth.accessKey) -}}
{{- with $auth.secretKey }}{{ $_ := set $keys "secret_key" (b64enc .) }}{{ end -}}
{{- end -}}
{{- $changesKey := and $data.root (not (deepEqual $keys (pick $data.root "access_key" "secret_key"))) -}}
{{- $changesTls := or (ne (empty $names.tls) (empty $names.newTls)) (not (contains (get $data.tls "ca.crt" | b64dec | trim) (get $data.newTls "ca.crt" | b64dec))) -}}
{{- if or $changesKey $changesTls }}true{{ end -}}
{{- end -}}
