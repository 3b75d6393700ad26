{{- /*
Jobs that prepare a change. Each job compares the desired state with the live StatefulSet when it runs.

An upgrade omits the jobs that have nothing to do. Argo CD cannot read the cluster while it renders, so it runs all
of them as PreSync hooks. A rollback runs the job that was stored with the revision that it returns to.
*/}}
{{- $name := include "rucket.fullname" . }}
{{- $replicas := int .Values.replicaCount }}
{{- $image := include "rucket.image" . }}
{{- $podChecksum := include "rucket.pod" . | sha256sum }}
{{- $steps := list "remove-nodes" "check-restart" "enlarge-volumes" }}
{{- $images := dict "remove-nodes" $image "check-restart" $image "enlarge-volumes" $image }}
{{- with $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $before := int $set.spec.replicas }}
{{- $wasCluster := include "rucket.runsCluster" $set }}
{{- if and $wasCluster (lt $replicas 3) }}
{{- fail (printf "replicaCount: a cluster cannot shrink below 3 nodes. %s currently has %d" $name $before) }}
{{- end }}
{{- if and (not $wasCluster) (gt $replicas 1) }}
{{- fail (printf "replicaCount: %s is a single server, which can't become a cluster in place. Install another release, and copy the objects with an S3 client" $name) }}
{{- end }}
{{- if and (ge $before 3) (gt $replicas $before) (not (dig "metadata" "annotations" "rucket/drains-on-rollback" "" $set)) }}
{{- fail (printf "replicaCount: %s was installed by an older chart, and a rollback to that revision would remove the new pods without draining them. Upgrade with %d replicas first, and then raise the number." $name $before) }}
{{- end }}
{{- if and (ge $before 3) (gt $replicas $before) (include "rucket.accessChanges" (list $ $set)) }}
{{- fail (printf "replicaCount: this upgrade of %s also changes the root key or the TLS settings, so the new pods could not ask the running pods to add them. Nothing was changed. Upgrade with %d replicas first, and then raise the number." $name $before) }}
{{- end }}
{{- if le $before $replicas }}
{{- $_ := unset $images "remove-nodes" }}
{{- end }}
{{- if not (include "rucket.volumesChange" (list $ $set)) }}
{{- $_ := unset $images "enlarge-volumes" }}
{{- end }}
{{- $_ := unset $images "check-restart" }}
{{- if and $wasCluster (not $.Values.allowUnreadyPods) (ne $podChecksum (dig "metadata" "annotations" "checksum/pod" "" $set)) }}
{{- /* The check uses the image of the running pod, so that a new image that cannot be pulled does not hang it. */}}
{{- $first := lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name (sub (min $before $replicas) 1)) }}
{{- range dig "status" "conditions" list $first }}
{{- if and (eq .type "ContainersReady") (eq .status "True") }}
{{- range $first.spec.containers }}{{ if eq .name "rucket" }}{{ $_ := set $images "check-restart" .image }}{{ end }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- $jobs := list (dict "name" "prepare-rollback" "events" "pre-rollback" "steps" $steps "image" $image) }}
{{- range $step := $steps }}
{{- with get $images $step }}
{{- $jobs = append $jobs (dict "name" $step "events" "pre-upgrade" "steps" (list $step) "image" .) }}
{{- end }}
{{- end }}
{{- $sizes := dict }}
{{- range include "rucket.claims" . | fromJsonArray }}{{ $_ := set $sizes .name .size }}{{ end }}
{{- $change := dict
  "replicas" $replicas
  "pod_checksum" $podChecksum
  "claim_sizes" $sizes
  "existing_claim" (default "" .Values.persistence.existingClaim)
  "is_guarded" (not (empty (include "rucket.isGuarded" .)))
  "allows_unready_pods" (not (empty .Values.allowUnreadyPods)) }}
{{- $shared := include "rucket.hookMetadata" (dict "root" . "name" "hooks" "weight" -1 "events" (ternary "pre-upgrade,pre-rollback" "pre-rollback" (gt (len $jobs) 1))) }}
apiVersion: v1
kind: ConfigMap
metadata: {{- $shared | nindent 2 }}
data:
  {{- include "rucket.scripts" (list . "signing" "admin_api" "kubernetes_api" "workload" "reporting" "change" "remove_nodes" "check_restart" "enlarge_volumes" "prepare_change") | indent 2 }}
---
apiVersion: v1
kind: ServiceAccount
metadata: {{- $shared | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- $shared | nindent 2 }}
rules:
  - {apiGroups: [apps], resources: [statefulsets], resourceNames: [{{ quote $name }}], verbs: [get, delete]}
  - {apiGroups: [""], resources: [pods, persistentvolumeclaims], verbs: [list]}
  {{- if eq $replicas 1 }}
  - {apiGroups: [""], resources: [pods], resourceNames: [{{ $name }}-0], verbs: [delete]}
  {{- end }}
  {{- range $volume, $_ := $sizes }}
  {{- $claims := list }}
  {{- range include "rucket.podNames" $ | fromJsonArray }}{{ $claims = append $claims (printf "%s-%s" $volume .) }}{{ end }}
  - {apiGroups: [""], resources: [persistentvolumeclaims], verbs: [patch], resourceNames: {{ toJson $claims }}}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- $shared | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-hooks}
subjects: [{kind: ServiceAccount, name: {{ $name }}-hooks, namespace: {{ quote .Release.Namespace }}}]
{{- range $weight, $job := $jobs }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "rucket.hookMetadata" (dict "root" $ "name" $job.name "events" $job.events "weight" $weight) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ int $.Values.hooks.timeoutSeconds }}
  template:
    metadata:
      labels: {{- include "rucket.scriptLabels" (list $ $job.name) | nindent 8 }}
    spec:
      restartPolicy: Never
      {{- include "rucket.scriptPod" (dict
        "root" $
        "container" $job.name
        "image" $job.image
        "account" (printf "%s-hooks" $name)
        "configMap" (printf "%s-hooks" $name)
        "command" (concat (list "python3" "/scripts/prepare_change.py") $job.steps)
        "env" (dict "CHANGE" (toJson $change))
        "resources" $.Values.hooks.resources
        "tolerations" $.Values.tolerations) | nindent 6 }}
{{- end }}
