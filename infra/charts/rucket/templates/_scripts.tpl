{{/* ConfigMap entries for scripts in `files`. Takes the root context and the names of the modules. */}}
{{- define "rucket.scripts" -}}
{{- $root := first . }}
{{- range rest . }}
{{ . }}.py: |
  {{- $root.Files.Get (printf "files/%s.py" .) | trim | nindent 2 }}
{{- end }}
{{- end -}}

{{/* The names of all possible pods. Roles list them, so that they grant no access to other pods. */}}
{{- define "rucket.podNames" -}}
{{- $names := list -}}
{{- $name := include "rucket.fullname" . -}}
{{- range until 100 }}{{ $names = append $names (printf "%s-%d" $name .) }}{{ end -}}
{{- toJson $names -}}
{{- end -}}

{{/* The root credentials as files. The Secret is optional, because Argo CD runs hooks before it creates anything. */}}
{{- define "rucket.credentialsVolume" -}}
name: credentials
secret:
  secretName: {{ include "rucket.secret" . | quote }}
  optional: true
  items: [{key: access_key, path: access_key}, {key: secret_key, path: secret_key}]
{{- end -}}

{{/* The labels of the guard's pod or a hook's pod. The Services and budgets of the servers must not select it. */}}
{{- define "rucket.scriptSelector" -}}
app.kubernetes.io/name: {{ printf "%s-%s" (include "rucket.name" (first .)) (last .) | quote }}
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end -}}

{{- define "rucket.scriptLabels" -}}
{{- mergeOverwrite (dict) (default dict (first .).Values.commonLabels) (include "rucket.scriptSelector" . | fromYaml) | toYaml -}}
{{- end -}}

{{/*
The spec of a pod that runs a script with access to Kubernetes and to the admin API.
Takes root, container, image, account, configMap, command, env, resources and tolerations.
*/}}
{{- define "rucket.scriptPod" -}}
{{- $root := .root -}}
serviceAccountName: {{ quote .account }}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext: {{- toYaml $root.Values.podSecurityContext | nindent 2 }}
{{- with include "rucket.imagePullSecrets" $root }}
imagePullSecrets: {{- . | nindent 2 }}
{{- end }}
{{- with $root.Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with $root.Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
containers:
  - name: {{ .container }}
    image: {{ .image }}
    imagePullPolicy: {{ $root.Values.image.pullPolicy }}
    command: {{ toJson .command }}
    terminationMessagePolicy: FallbackToLogsOnError
    securityContext: {{- toYaml $root.Values.securityContext | nindent 6 }}
    {{- with .resources }}
    resources: {{- toYaml . | nindent 6 }}
    {{- end }}
    env:
      - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
      - {name: NAME, value: {{ include "rucket.fullname" $root | quote }}}
      - {name: PODS_DOMAIN, value: {{ include "rucket.podsDomain" $root | quote }}}
      {{- range $key, $value := .env }}
      - {name: {{ $key }}, value: {{ quote $value }}}
      {{- end }}
    volumeMounts:
      - {name: scripts, mountPath: /scripts}
      - {name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
      - {name: credentials, mountPath: /secrets/credentials}
      {{- if include "rucket.tlsSecret" $root }}
      - {name: tls, mountPath: /secrets/tls}
      {{- end }}
volumes:
  - {name: scripts, configMap: {name: {{ quote .configMap }}}}
  - {{- include "rucket.apiToken" $root | nindent 4 }}
  - {{- include "rucket.credentialsVolume" $root | nindent 4 }}
  {{- if include "rucket.tlsSecret" $root }}
  - {{ include "rucket.caVolume" $root }}
  {{- end }}
{{- end -}}

{{/* The metadata of a hook. Takes root, name, events and weight. */}}
{{- define "rucket.hookMetadata" -}}
name: {{ include "rucket.fullname" .root }}-{{ .name }}
labels: {{- include "rucket.labels" .root | nindent 2 }}
annotations:
  helm.sh/hook: {{ .events }}
  helm.sh/hook-weight: {{ quote .weight }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  helm.sh/hook-output-log-policy: hook-failed
{{- end -}}
