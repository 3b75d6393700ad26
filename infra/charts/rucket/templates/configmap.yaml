apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "rucket.fullname" . | quote }}
  labels: {{- include "rucket.labels" . | nindent 4 }}
data:
  rucket.toml: |
    {{- include "rucket.settingsFile" (list . dict) | trim | nindent 4 }}
  {{- range $ordinal, $sections := .Values.nodeSettings }}
  rucket-{{ $ordinal }}.toml: |
    {{- include "rucket.settingsFile" (list $ $sections) | trim | nindent 4 }}
  {{- end }}
  {{- include "rucket.scripts" (list . "signing" "admin_api" "kubernetes_api" "workload" "reporting" "prepare_pod") | indent 2 }}
  {{- if or (include "rucket.keysForJob" .) (include "rucket.certificateForJob" .) }}
  {{- include "rucket.scripts" (list . "certificate" "create_secret") | indent 2 }}
  {{- end }}
  {{- if include "rucket.isGuarded" . }}
  {{- include "rucket.scripts" (list . "background_check" "evictions" "rollouts" "guard") | indent 2 }}
  {{- end }}
