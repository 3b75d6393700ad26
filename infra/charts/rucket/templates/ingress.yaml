{{- if .Values.ingress.enabled }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: {{ include "rucket.fullname" . | quote }}
  labels: {{- include "rucket.labels" . | nindent 4 }}
  {{- with include "rucket.ingressAnnotations" (list . .Values.ingress "ingress") }}
  annotations: {{- . | nindent 4 }}
  {{- end }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  {{- with .Values.ingress.tls }}
  tls: {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range .Values.ingress.hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend: {service: {name: {{ include "rucket.fullname" $ | quote }}, port: {name: s3}}}
    {{- end }}
{{- end }}
