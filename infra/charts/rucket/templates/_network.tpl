{{/* "true" if the release has a NetworkPolicy. */}}
{{- define "rucket.hasNetworkPolicy" -}}
{{- if ne (toString (.Values.networkPolicy).enabled) "false" }}true{{ end -}}
{{- end -}}

{{/*
The NetworkPolicy peers that may scrape metrics. Without any, the servers keep their metrics on loopback, because many
clusters do not enforce network policies.
*/}}
{{- define "rucket.scrapers" -}}
{{- if (.Values.networkPolicy).metricsFrom -}}
{{- toYaml .Values.networkPolicy.metricsFrom -}}
{{- else if .Values.metrics.serviceMonitor.enabled -}}
- namespaceSelector: {}
  podSelector:
    matchExpressions: [{key: app.kubernetes.io/name, operator: In, values: [prometheus, prometheus-agent]}]
{{- end -}}
{{- end -}}

{{/* Network policies add up, so the first policy of a running release could admit clients that another policy refuses. */}}
{{- define "rucket.requireClientChoice" -}}
{{- $name := include "rucket.fullname" . -}}
{{- if and (not (.Values.networkPolicy).clientsFrom) (lookup "apps/v1" "StatefulSet" .Release.Namespace $name) -}}
{{- if not (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace $name) -}}
{{- range dig "items" list (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace "") -}}
{{- $selects := true -}}
{{- range $key, $value := dig "spec" "podSelector" "matchLabels" dict . -}}
{{- if ne (get (include "rucket.podLabels" $ | fromYaml) $key) $value }}{{ $selects = false }}{{ end -}}
{{- end -}}
{{- if and $selects (has "Ingress" .spec.policyTypes) -}}
{{- fail (printf "NetworkPolicy %s may restrict the clients of %s, and the chart's own policy would admit all clients. Nothing was changed. List the clients in networkPolicy.clientsFrom, or set networkPolicy.enabled=false to use only your policies" .metadata.name $name) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}
