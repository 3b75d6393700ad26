{{- /* The release's own CA, and one certificate for all pods. files/certificate.py creates the same Secret in a job. */}}
{{- $names := include "rucket.certificateNames" . }}
{{- if and $names (not (include "rucket.certificateForJob" .)) }}
{{- $name := include "rucket.tlsSecret" . }}
{{- $kept := lookup "v1" "Secret" .Release.Namespace $name }}
{{- $data := dig "data" dict $kept }}
{{- $renewal := dig "metadata" "annotations" "rucket/renew-after" "" $kept }}
{{- if or (ne $names (dig "metadata" "annotations" "rucket/names" "" $kept)) (lt $renewal (now | date "2006-01-02")) }}
{{- $ca := "" }}
{{- if get $data "ca.key" }}
{{- $ca = buildCustomCert (get $data "ca.crt") (get $data "ca.key") }}
{{- else }}
{{- $ca = genCA (printf "Rucket CA of %s" (include "rucket.fullname" .)) 7300 }}
{{- end }}
{{- $addresses := list }}
{{- $hosts := list }}
{{- range splitList " " $names }}
{{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $hosts = append $hosts . }}{{ end }}
{{- end }}
{{- $issued := genSignedCert (include "rucket.fullname" .) $addresses $hosts 3650 $ca }}
{{- $data = dict "ca.crt" (b64enc $ca.Cert) "ca.key" (b64enc $ca.Key) "tls.crt" (b64enc $issued.Cert) "tls.key" (b64enc $issued.Key) }}
{{- $renewal = now | dateModify "43800h" | date "2006-01-02" }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ quote $name }}
  labels: {{- include "rucket.labels" . | nindent 4 }}
  annotations:
    rucket/names: {{ quote $names }}
    rucket/renew-after: {{ quote $renewal }}
    {{- if eq .Values.persistence.whenDeleted "Retain" }}
    # Clients keep trusting the release after a rollback or a new installation.
    helm.sh/resource-policy: keep
    {{- end }}
type: kubernetes.io/tls
data: {{- toYaml $data | nindent 2 }}
{{- end }}
