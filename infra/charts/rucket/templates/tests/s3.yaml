{{- $name := include "rucket.fullname" . }}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-test
  labels: {{- include "rucket.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-weight: "-1"
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
data:
  {{- include "rucket.scripts" (list . "signing" "try_s3") | indent 2 }}
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  labels: {{- include "rucket.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  restartPolicy: Never
  automountServiceAccountToken: false
  securityContext: {{- toYaml .Values.podSecurityContext | nindent 4 }}
  {{- with include "rucket.imagePullSecrets" . }}
  imagePullSecrets: {{- . | nindent 4 }}
  {{- end }}
  containers:
    - name: s3
      image: {{ include "rucket.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [python3, /scripts/try_s3.py]
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
      {{- with .Values.hooks.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      env:
        - {name: URL, value: {{ include "rucket.serviceUrl" . | quote }}}
        - {name: REGION, value: {{ .Values.region | quote }}}
        {{- include "rucket.clientCredentials" . | nindent 8 }}
      volumeMounts:
        - {name: scripts, mountPath: /scripts}
        {{- if include "rucket.tlsSecret" . }}
        - {name: tls, mountPath: /tls}
        {{- end }}
  volumes:
    - {name: scripts, configMap: {name: {{ $name }}-test}}
    {{- if include "rucket.tlsSecret" . }}
    - {{ include "rucket.caVolume" . }}
    {{- end }}
