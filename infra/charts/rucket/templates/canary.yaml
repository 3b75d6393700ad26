{{- if (.Values.canary).enabled }}
{{- $canary := .Values.canary }}
{{- $name := printf "%s-canary" (include "rucket.fullname" .) }}
{{- /* With the release's own instance label, the manifest's volume would be mistaken for a volume with objects. */}}
{{- $selector := dict "app.kubernetes.io/name" "rucket-canary" "app.kubernetes.io/instance" $name }}
{{- $labels := mergeOverwrite (dict) (default dict .Values.commonLabels) $selector }}
{{- if not $canary.existingSecret }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ quote $name }}
  labels: {{- toYaml $labels | nindent 4 }}
type: Opaque
data:
  config.json: {{ required "canary.config is missing. Set it or canary.existingSecret, as described in docs/guides/canary.md" $canary.config | b64enc | quote }}
{{- end }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ quote $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with default .Values.persistence.storageClass $canary.storageClass }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources: {requests: {storage: {{ default "1Gi" $canary.size | quote }}}}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ quote $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  replicas: 1
  strategy: {type: Recreate} # only one pod may use the manifest
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- toYaml $labels | nindent 8 }}
      annotations:
        checksum/config: {{ default "" $canary.config | sha256sum | quote }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- with include "rucket.imagePullSecrets" . }}
      imagePullSecrets: {{- . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: canary
          image: {{ include "rucket.image" . }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          command: [python3, -m, rucket_platform.watch]
          args: ["--config=/config/config.json", "--state=/data", "--listen=0.0.0.0:9089"]
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          {{- with $canary.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          ports: [{name: metrics, containerPort: 9089, protocol: TCP}]
          readinessProbe: {httpGet: {path: /metrics, port: metrics}, timeoutSeconds: 5}
          volumeMounts:
            - {name: config, mountPath: /config, readOnly: true}
            - {name: state, mountPath: /data}
      volumes:
        - {name: config, secret: {secretName: {{ default $name $canary.existingSecret | quote }}}}
        - {name: state, persistentVolumeClaim: {claimName: {{ quote $name }}}}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ quote $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- toYaml $selector | nindent 4 }}
  ports: [{name: metrics, port: 9089, protocol: TCP}]
{{- if include "rucket.hasNetworkPolicy" . }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ quote $name }}
  labels: {{- toYaml $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  policyTypes: [Ingress]
  {{- with include "rucket.scrapers" . }}
  ingress:
    - ports: [{port: metrics}]
      from: {{- . | nindent 8 }}
  {{- end }}
{{- end }}
{{- if .Values.metrics.serviceMonitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ quote $name }}
  labels: {{- mergeOverwrite (dict) $labels (default dict .Values.metrics.serviceMonitor.labels) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- toYaml $selector | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ .Values.metrics.serviceMonitor.interval }}
      relabelings: [{targetLabel: job, replacement: rucket-canary}] # the alerts depend on this label
{{- end }}
{{- end }}
