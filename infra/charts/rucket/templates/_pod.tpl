{{/* The pod template of the StatefulSet. Changing it restarts all pods. */}}
{{- define "rucket.pod" -}}
{{- $name := include "rucket.fullname" . }}
{{- $isCluster := gt (int .Values.replicaCount) 1 }}
{{- $isGuarded := include "rucket.isGuarded" . }}
{{- $needsToken := or $isGuarded (and $isCluster .Values.zones) }}
{{- $scheme := include "rucket.scheme" . -}}
metadata:
  labels: {{- include "rucket.podLabels" . | nindent 4 }}
  annotations:
    checksum/settings: {{ include "rucket.settings" . | sha256sum }}
    {{- with .Values.nodeSettings }}
    checksum/node-settings: {{ toJson . | sha256sum }}
    {{- end }}
    checksum/credentials: {{ list .Values.auth.accessKey .Values.auth.secretKey .Values.auth.clusterSecret .Values.geo.secret | toJson | sha256sum }}
    kubectl.kubernetes.io/default-container: rucket
    {{- if .Values.geo.leaving }}
    rucket/leaving: "true" # pods restart, which ends the connections of clients
    {{- end }}
    {{- with .Values.podAnnotations }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  serviceAccountName: {{ include "rucket.serviceAccount" . | quote }}
  automountServiceAccountToken: false
  enableServiceLinks: false
  terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
  securityContext: {{- toYaml .Values.podSecurityContext | nindent 4 }}
  {{- with include "rucket.imagePullSecrets" . }}
  imagePullSecrets: {{- . | nindent 4 }}
  {{- end }}
  {{- with .Values.priorityClassName }}
  priorityClassName: {{ quote . }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with merge (deepCopy (default dict .Values.affinity)) (include "rucket.antiAffinity" . | fromYaml) }}
  affinity: {{- toYaml . | nindent 4 }}
  {{- end }}
  topologySpreadConstraints:
    {{- with .Values.topologySpreadConstraints }}
    {{- toYaml . | nindent 4 }}
    {{- else }}
    {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
    - topologyKey: {{ . }}
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector:
        matchLabels: {{- include "rucket.selector" $ | nindent 10 }}
    {{- end }}
    {{- end }}
  {{- if $isGuarded }}
  readinessGates: [{conditionType: rucket/rollout-may-continue}]
  {{- end }}
  initContainers:
    - name: prepare
      image: {{ include "rucket.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      command: [python3, /config/prepare_pod.py]
      terminationMessagePolicy: FallbackToLogsOnError
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
      env:
        - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
        - {name: POD_IP, valueFrom: {fieldRef: {fieldPath: status.podIP}}}
        - {name: NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
        {{- if $isCluster }}
        - {name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
        - {name: PODS_URL, value: "{{ $scheme }}://{}.{{ include "rucket.podsDomain" . }}:9000"}
        {{- include "rucket.clientCredentials" . | nindent 8 }}
        - {name: ZONES, value: {{ quote .Values.zones }}}
        - {name: GUARDED, value: {{ quote $isGuarded }}}
        {{- end }}
      {{- with .Values.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - {name: config, mountPath: /config}
        - {name: settings, mountPath: /etc/rucket}
        {{- if $needsToken }}
        - {name: kubernetes, mountPath: /var/run/secrets/kubernetes.io/serviceaccount, readOnly: true}
        {{- end }}
        {{- if include "rucket.tlsSecret" . }}
        - {name: tls, mountPath: /tls}
        {{- end }}
    {{- with .Values.extraInitContainers }}
    {{- tpl (toYaml .) $ | nindent 4 }}
    {{- end }}
  containers:
    - name: rucket
      image: {{ include "rucket.image" . }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      terminationMessagePolicy: FallbackToLogsOnError
      securityContext: {{- toYaml .Values.securityContext | nindent 8 }}
      env:
        {{- include "rucket.secretSettings" . | nindent 8 }}
        {{- with .Values.extraEnv }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.extraEnvFrom }}
      envFrom: {{- toYaml . | nindent 8 }}
      {{- end }}
      ports:
        - {name: s3, containerPort: 9000}
        - {name: metrics, containerPort: 9001}
        {{- if (.Values.console).enabled }}
        - {name: console, containerPort: 9080}
        {{- end }}
        {{- if $isCluster }}
        - {name: metadata, containerPort: 9002}
        - {name: objects, containerPort: 9003}
        {{- end }}
        {{- if .Values.geo.regions }}
        - {name: region, containerPort: 9004}
        {{- end }}
      lifecycle:
        preStop: {exec: {command: [sleep, "5"]}} # wait until Services stop routing new connections here
      startupProbe:
        httpGet: {path: /minio/health/live, port: s3, scheme: {{ upper $scheme }}}
        {{- toYaml .Values.startupProbe | nindent 8 }}
      livenessProbe:
        httpGet: {path: /minio/health/live, port: s3, scheme: {{ upper $scheme }}}
        {{- toYaml .Values.livenessProbe | nindent 8 }}
      readinessProbe:
        # A region that is catching up or being restored needs its Services for replication and administration. Its clients get 503.
        httpGet: {path: "/minio/health/ready?scope=node", port: s3, scheme: {{ upper $scheme }}}
        {{- toYaml .Values.readinessProbe | nindent 8 }}
      {{- with .Values.resources }}
      resources: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumeMounts:
        - {name: data, mountPath: /data}
        {{- range .Values.persistence.devices }}
        - {name: {{ quote .name }}, mountPath: /devices/{{ .name }}}
        {{- end }}
        - {name: settings, mountPath: /etc/rucket}
        - {name: tmp, mountPath: /tmp}
        {{- if include "rucket.tlsSecret" . }}
        - {name: tls, mountPath: /tls}
        {{- end }}
        {{- if (.Values.database).existingSecret }}
        - {name: metadata-database, mountPath: /database, readOnly: true}
        {{- end }}
        {{- if (.Values.backup).existingClaim }}
        - {name: backup, mountPath: {{ .Values.backup.target | quote }}}
        {{- end }}
        {{- if include "rucket.declaredKeys" . }}
        - {name: declared-users, mountPath: /declared-users, readOnly: true}
        {{- end }}
        {{- with .Values.extraVolumeMounts }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    {{- with .Values.sidecars }}
    {{- tpl (toYaml .) $ | nindent 4 }}
    {{- end }}
  volumes:
    - {name: tmp, emptyDir: {}}
    - {name: config, configMap: {name: {{ quote $name }}}}
    - {name: settings, emptyDir: {}}
    {{- with .Values.persistence.existingClaim }}
    - {name: data, persistentVolumeClaim: {claimName: {{ quote . }}}}
    {{- end }}
    {{- if $needsToken }}
    - {{- include "rucket.apiToken" . | nindent 6 }}
    {{- end }}
    {{- with include "rucket.tlsSecret" . }}
    - name: tls
      secret:
        secretName: {{ quote . }}
        defaultMode: 0440
        {{- if include "rucket.certificateNames" $ }}
        {{- /* No pod gets the key of the CA. */}}
        items: [{key: tls.crt, path: tls.crt}, {key: tls.key, path: tls.key}, {key: ca.crt, path: ca.crt}]
        {{- end }}
    {{- end }}
    {{- with (.Values.database).existingSecret }}
    - {name: metadata-database, secret: {secretName: {{ quote . }}, defaultMode: 0440}}
    {{- end }}
    {{- with (.Values.backup).existingClaim }}
    {{- if not (hasPrefix "/" $.Values.backup.target) }}
    {{- fail "backup.existingClaim is for a directory target. Set backup.target to the mount path, such as /backup" }}
    {{- end }}
    - {name: backup, persistentVolumeClaim: {claimName: {{ quote . }}}}
    {{- end }}
    {{- with include "rucket.declaredKeys" . }}
    - name: declared-users
      projected:
        defaultMode: 0440
        sources: {{- trim . | nindent 10 }}
    {{- end }}
    {{- with .Values.extraVolumes }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end -}}

{{- define "rucket.podLabels" -}}
{{- mergeOverwrite (dict) (default dict .Values.commonLabels) (default dict .Values.podLabels) (include "rucket.selector" . | fromYaml) | toYaml -}}
{{- end -}}

{{/*
Keeps the pods on different machines. The topology spread constraints alone do not, because the scheduler ignores
all of them on a machine without a zone label.
*/}}
{{- define "rucket.antiAffinity" -}}
{{- $mode := default "hard" .Values.podAntiAffinity }}
{{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (include "rucket.serverSelector" . | fromYaml) }}
{{- if and (gt (int .Values.replicaCount) 1) (not (.Values.affinity).podAntiAffinity) }}
{{- if eq $mode "soft" }}
podAntiAffinity: {preferredDuringSchedulingIgnoredDuringExecution: [{weight: 100, podAffinityTerm: {{ toJson $term }}}]}
{{- else if eq $mode "hard" }}
podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{{ toJson $term }}]}
{{- end }}
{{- end }}
{{- end -}}

{{/* Refuses an upgrade that would stop a pod which the scheduler may then be unable to place. */}}
{{- define "rucket.requireSeparateMachines" -}}
{{- if contains "requiredDuring" (include "rucket.antiAffinity" .) }}
{{- $machines := dict }}
{{- range until (int .Values.replicaCount) }}
{{- $pod := printf "%s-%d" (include "rucket.fullname" $) . }}
{{- with dig "spec" "nodeName" "" (lookup "v1" "Pod" $.Release.Namespace $pod) }}
{{- if hasKey $machines . }}
{{- fail (printf "pods %s and %s both run on Kubernetes node %s, and podAntiAffinity is hard, so a restarted pod could stay Pending. Nothing was changed. Move one of these pods to another node, or set podAntiAffinity=soft to accept that one machine's failure stops several pods" (get $machines .) $pod .) }}
{{- end }}
{{- $_ := set $machines . $pod }}
{{- end }}
{{- end }}
{{- end }}
{{- end -}}

{{/* Selects the pods of the StatefulSet, and not the pod of `helm test`. */}}
{{- define "rucket.serverSelector" -}}
matchLabels: {{- include "rucket.selector" . | nindent 2 }}
matchExpressions:
  - {key: statefulset.kubernetes.io/pod-name, operator: Exists}
{{- end -}}

{{/*
Refuses a restart of the pods that may cost the quorum. Kubernetes begins with the highest number and waits for
each pod that it has restarted, but it doesn't look at those with lower numbers.
*/}}
{{- define "rucket.requireReadyPods" -}}
{{- $name := include "rucket.fullname" . }}
{{- $unready := list }}
{{- range until (int .Values.replicaCount) }}
{{- $pod := printf "%s-%d" $name . }}
{{- $isReady := false }}
{{- $found := lookup "v1" "Pod" $.Release.Namespace $pod }}
{{- range dig "status" "conditions" list $found }}
{{- if and (eq .type "Ready") (eq .status "True") (not $found.metadata.deletionTimestamp) }}
{{- $isReady = true }}
{{- end }}
{{- end }}
{{- if not $isReady }}
{{- $unready = append $unready $pod }}
{{- else if $unready }}
{{- fail (printf "pod %s isn't ready, and this upgrade would restart %s meanwhile; nothing was changed. Fix that pod first (kubectl -n %s describe pod %s), or accept a temporary loss of quorum with --set allowUnreadyPods=true" (first $unready) $pod $.Release.Namespace (first $unready)) }}
{{- end }}
{{- end }}
{{- end -}}
