# Clients
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rucket.fullname" . | quote }}
  labels: {{- include "rucket.labels" . | nindent 4 }}
  {{- with include "rucket.serviceAnnotations" (list . .Values.service.annotations) }}
  annotations: {{- . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  selector:
    {{- include "rucket.selector" . | nindent 4 }}
    {{- if .Values.geo.leaving }}
    rucket/serves-clients: "false" # no pod has this label
    {{- end }}
  ports:
    - name: s3
      port: {{ include "rucket.servicePort" . }}
      targetPort: s3
      {{- with .Values.service.nodePort }}
      nodePort: {{ . }}
      {{- end }}
---
# Nodes discover each other through this Service. It includes unready pods, because readiness requires discovery.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rucket.fullname" . }}-headless
  labels: {{- include "rucket.labelsWith" (list . (dict "app.kubernetes.io/component" "nodes")) | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "rucket.selector" . | nindent 4 }}
  ports:
    - {name: s3, port: 9000}
    - {name: metrics, port: 9001}
    - {name: metadata, port: 9002}
    - {name: objects, port: 9003}
{{- if .Values.geo.regions }}
---
# Accepts replication traffic from other regions.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "rucket.fullname" . }}-region
  labels: {{- include "rucket.labels" . | nindent 4 }}
  {{- with .Values.geo.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.geo.service.type }}
  {{- with .Values.geo.service.clusterIP }}
  clusterIP: {{ . }}
  {{- end }}
  {{- with .Values.geo.service.loadBalancerIP }}
  loadBalancerIP: {{ . }}
  {{- end }}
  {{- with .Values.geo.service.loadBalancerClass }}
  loadBalancerClass: {{ . }}
  {{- end }}
  {{- with .Values.geo.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{- toYaml . | nindent 4 }}
  {{- end }}
  selector: {{- include "rucket.selector" . | nindent 4 }}
  ports: [{name: region, port: 9004, targetPort: region}]
{{- end }}
