{{- $name := include "rucket.fullname" . }}
{{- $auth := .Values.auth }}
{{- $usesJob := include "rucket.keysForJob" . }}
{{- if and (not $auth.existingSecret) (or (not $usesJob) $auth.secretKey $auth.clusterSecret .Values.geo.regions) }}
{{- $kept := dig "data" dict (lookup "v1" "Secret" .Release.Namespace $name | default dict) }}
{{- $clusterSecret := $auth.clusterSecret | b64enc | default $kept.cluster_secret }}
{{- if and (not $clusterSecret) (not $usesJob) (gt (int .Values.replicaCount) 1) }}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- fail (printf "Secret %s has no cluster_secret, and the existing pods cannot open their data with a new one. Nothing was changed. Restore the Secret, or set auth.clusterSecret. This command reads the value from a running pod: kubectl -n %s exec %[1]s-0 -- python3 -c \"import os; print(os.environ['RUCKET__CLUSTER__SECRET'])\"" $name $.Release.Namespace) }}
{{- end }}
{{- $clusterSecret = randAlphaNum 48 | b64enc }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "rucket.secretWith" (list . true) | quote }}
  labels: {{- include "rucket.labels" . | nindent 4 }}
  {{- if eq .Values.persistence.whenDeleted "Retain" }}
  annotations:
    # The volumes outlive the release, and their data cannot be read without this Secret.
    helm.sh/resource-policy: keep
  {{- end }}
type: Opaque
data:
  {{- if or $auth.secretKey (not $usesJob) }}
  access_key: {{ $auth.accessKey | b64enc | quote }}
  secret_key: {{ $auth.secretKey | b64enc | default $kept.secret_key | default (randAlphaNum 40 | b64enc) | quote }}
  {{- end }}
  {{- with $clusterSecret }}
  cluster_secret: {{ quote . }}
  {{- end }}
  {{- if .Values.geo.regions }}
  region_secret: {{ required "geo.secret is missing. Set it to the same value in all regions, with 32 or more characters" .Values.geo.secret | b64enc | quote }}
  {{- end }}
{{- end }}
