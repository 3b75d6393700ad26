{{/* The name of the Secret with the certificate of the pods. Empty without TLS. */}}
{{- define "rucket.tlsSecret" -}}
{{- if ne (toString (.Values.tls).enabled) "false" -}}
{{- default (printf "%s-generated-tls" (include "rucket.fullname" .)) (.Values.tls).existingSecret -}}
{{- else if .Values.tls.existingSecret -}}
{{- fail "tls.existingSecret is set, but tls.enabled is false. Remove one of these values" -}}
{{- end -}}
{{- end -}}

{{- define "rucket.scheme" -}}
{{- ternary "http" "https" (empty (include "rucket.tlsSecret" .)) -}}
{{- end -}}

{{- define "rucket.servicePort" -}}
{{- default (ternary 80 443 (empty (include "rucket.tlsSecret" .))) .Values.service.port -}}
{{- end -}}

{{/* The URL of the S3 API inside Kubernetes. */}}
{{- define "rucket.serviceUrl" -}}
{{- $url := printf "%s://%s.%s.svc:%s" (include "rucket.scheme" .) (include "rucket.fullname" .) .Release.Namespace (include "rucket.servicePort" .) -}}
{{- regexReplaceAll "^(http:.*):80$|^(https:.*):443$" $url "${1}${2}" -}}
{{- end -}}

{{/* The names of the generated certificate, separated by spaces. Empty if the chart generates no certificate. */}}
{{- define "rucket.certificateNames" -}}
{{- if and (include "rucket.tlsSecret" .) (not (.Values.tls).existingSecret) -}}
{{- $name := include "rucket.fullname" . -}}
{{- $names := list (printf "*.%s" (include "rucket.podsDomain" .)) -}}
{{- range list $name (printf "%s-console" $name) -}}
{{- $short := printf "%s.%s" . $.Release.Namespace -}}
{{- $names = concat $names (list . $short (printf "%s.svc" $short) (printf "%s.svc.%s" $short $.Values.clusterDomain)) -}}
{{- end -}}
{{- /* Clients of `kubectl port-forward` connect to a loopback address. */ -}}
{{- concat $names (list "localhost" "127.0.0.1" "::1") (default list (.Values.tls).names) | uniq | join " " -}}
{{- end -}}
{{- end -}}

{{/* The names of the certificate if a job must generate it in the cluster. See "rucket.keysForJob" for the reason. */}}
{{- define "rucket.certificateForJob" -}}
{{- with include "rucket.certificateNames" . -}}
{{- if not (include "rucket.readsSecrets" $) }}{{ . }}{{ end -}}
{{- end -}}
{{- end -}}

{{/* The volume with the CA certificate. The Secret is optional, because hooks run before it is created. */}}
{{- define "rucket.caVolume" -}}
{name: tls, secret: {secretName: {{ include "rucket.tlsSecret" . | quote }}, optional: true, items: [{key: ca.crt, path: ca.crt}]}}
{{- end -}}

{{/* The annotations of an Ingress. Takes the root context, the values of the Ingress, and the path of these values. */}}
{{- define "rucket.ingressAnnotations" -}}
{{- $values := index . 1 -}}
{{- $annotations := dict -}}
{{- if include "rucket.tlsSecret" (first .) -}}
{{- if not $values.tls -}}
{{- fail (printf "%s.tls is missing, so clients would send credentials and objects over plain HTTP. Set it to [{hosts: [HOST], secretName: SECRET}], and omit secretName to use the controller's certificate. To accept plain HTTP, set tls.enabled=false" (last .)) -}}
{{- end -}}
{{- $annotations = dict "nginx.ingress.kubernetes.io/backend-protocol" "HTTPS" "traefik.ingress.kubernetes.io/router.tls" "true" -}}
{{- end -}}
{{- with mergeOverwrite $annotations (default dict $values.annotations) }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/* The annotations of a Service for clients. Takes the root context and the annotations from the values. */}}
{{- define "rucket.serviceAnnotations" -}}
{{- $annotations := dict -}}
{{- if include "rucket.tlsSecret" (first .) -}}
{{- $annotations = dict "traefik.ingress.kubernetes.io/service.serversscheme" "https" -}}
{{- end -}}
{{- with mergeOverwrite $annotations (default dict (last .)) }}{{ toYaml . }}{{ end -}}
{{- end -}}

{{/* Refuses an upgrade in which only the defaults would change the URL of clients. Takes the root context and the live StatefulSet. */}}
{{- define "rucket.requireTlsChoice" -}}
{{- $root := first . -}}
{{- if kindIs "invalid" ($root.Values.tls).enabled -}}
{{- $url := include "rucket.serviceUrl" $root -}}
{{- $hasTls := false -}}
{{- range (last .).spec.template.spec.volumes }}{{ if eq .name "tls" }}{{ $hasTls = true }}{{ end }}{{ end -}}
{{- if and (not $hasTls) (include "rucket.certificateNames" $root) -}}
{{- fail (printf "this release serves plain HTTP, and the chart uses TLS by default. Nothing was changed. Set tls.enabled=true, and move the clients to %s with the CA certificate in Secret %s. To keep plain HTTP, which exposes new secret keys and objects to the network, set tls.enabled=false" $url (include "rucket.tlsSecret" $root)) -}}
{{- end -}}
{{- range dig "spec" "ports" list (lookup "v1" "Service" $root.Release.Namespace (include "rucket.fullname" $root)) -}}
{{- if and (eq (int .port) 80) (not $root.Values.service.port) -}}
{{- fail (printf "the Service of this release has port 80, and the default with TLS is 443. Nothing was changed. Set service.port=80 to keep the port, or set service.port=443 and move the clients to %s" $url) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
