{{- if (.Values.console).enabled }}
{{- $name := printf "%s-console" (include "rucket.fullname" .) }}
# The web console has its own Service, so that exposing the S3 API does not expose the console.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name | quote }}
  labels: {{- include "rucket.labels" . | nindent 4 }}
  {{- with include "rucket.serviceAnnotations" (list . (.Values.console.service).annotations) }}
  annotations: {{- . | nindent 4 }}
  {{- end }}
spec:
  type: {{ default "ClusterIP" (.Values.console.service).type }}
  selector: {{- include "rucket.selector" . | nindent 4 }}
  ports: [{name: console, port: {{ default 9080 (.Values.console.service).port }}, targetPort: console}]
{{- with .Values.console.ingress }}
{{- if .enabled }}
{{- $url := urlParse (required "console.ingress needs console.publicUrl, such as https://console.example.com" $.Values.console.publicUrl) }}
{{- if and ($.Values.ingress).enabled (has $url.hostname $.Values.ingress.hosts) }}
{{- fail "console.publicUrl must not use a host of ingress.hosts, because uploaded pages could then act as a signed-in user" }}
{{- end }}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ $name | quote }}
  labels: {{- include "rucket.labels" $ | nindent 4 }}
  {{- with include "rucket.ingressAnnotations" (list $ . "console.ingress") }}
  annotations: {{- . | nindent 4 }}
  {{- end }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with .tls }}
  tls: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    - host: {{ $url.hostname | quote }}
      http:
        paths:
          - path: {{ default "/" $url.path | quote }}
            pathType: Prefix
            backend: {service: {name: {{ $name | quote }}, port: {name: console}}}
{{- end }}
{{- end }}
{{- end }}
