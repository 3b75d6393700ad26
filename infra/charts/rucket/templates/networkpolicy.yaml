{{- if (.Values.networkPolicy).enabled }}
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
    - ports: # clients and other regions, which authenticate themselves
        - {port: s3}
        {{- if (.Values.console).enabled }}
        - {port: console}
        {{- end }}
        {{- if .Values.geo.regions }}
        - {port: region}
        {{- end }}
    - ports: [{port: metrics}]
      {{- with .Values.networkPolicy.metricsFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- if gt (int .Values.replicaCount) 1 }}
    - ports: [{port: metadata}, {port: objects}, {port: metrics}] # a starting pod reads the membership from the metrics
      from:
        - podSelector:
            matchLabels: {{- include "rucket.selector" . | nindent 14 }}
    {{- end }}
{{- end }}
