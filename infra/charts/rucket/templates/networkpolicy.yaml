{{- if include "rucket.hasNetworkPolicy" . }}
{{- include "rucket.requireClientChoice" . }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "rucket.fullname" . | quote }}
  labels: {{- include "rucket.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "rucket.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: # clients, which authenticate themselves
        - {port: s3}
        {{- if (.Values.console).enabled }}
        - {port: console}
        {{- end }}
      {{- with (.Values.networkPolicy).clientsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
        # The guard, the jobs, the canary and new pods use the S3 port.
        - podSelector:
            matchExpressions: [{key: app.kubernetes.io/instance, operator: In, values: [{{ quote $.Release.Name }}, {{ include "rucket.fullname" $ }}-canary]}]
      {{- end }}
    {{- if .Values.geo.regions }}
    - ports: [{port: region}] # other regions, which authenticate themselves
    {{- end }}
    {{- with include "rucket.scrapers" . }}
    - ports: [{port: metrics}]
      from: {{- . | nindent 8 }}
    {{- end }}
    {{- if gt (int .Values.replicaCount) 1 }}
    - ports: [{port: metadata}, {port: objects}, {port: metrics}] # a starting pod reads the membership from the metrics
      from:
        - podSelector:
            matchLabels: {{- include "rucket.selector" . | nindent 14 }}
    {{- end }}
{{- end }}
