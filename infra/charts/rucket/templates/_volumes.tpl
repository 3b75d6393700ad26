{{/* The volume claim templates of a pod, as a JSON list. The first one is the data directory. */}}
{{- define "rucket.claims" -}}
{{- $shared := pick .Values.persistence "storageClass" "accessModes" "annotations" -}}
{{- $claims := list -}}
{{- if not .Values.persistence.existingClaim -}}
{{- $claims = append $claims (merge (dict "name" "data" "size" .Values.persistence.size) $shared) -}}
{{- end -}}
{{- $devices := dict -}}
{{- range .Values.persistence.devices }}{{ $_ := set $devices .name . }}{{ end -}}
{{- /* They are sorted by name, because Kubernetes refuses a change of their order. */ -}}
{{- range $device := $devices -}}
{{- $claims = append $claims (merge (pick $device "name" "size" "storageClass") $shared) -}}
{{- end -}}
{{- toJson $claims -}}
{{- end -}}

{{/* The number of bytes in a quantity. Kubernetes rewrites sizes, for example 1024Gi as 1Ti. */}}
{{- define "rucket.bytes" -}}
{{- $number := regexFind "^[0-9.]+(e[0-9]+)?" (toString .) -}}
{{- $unit := trimPrefix $number (toString .) -}}
{{- $bytes := float64 $number -}}
{{- range until (get (dict "" 0 "m" 0 "k" 1 "K" 1 "M" 2 "G" 3 "T" 4 "P" 5 "E" 6) (trimSuffix "i" $unit) | int) -}}
{{- $bytes = mulf $bytes (ternary 1024 1000 (hasSuffix "i" $unit)) -}}
{{- end -}}
{{- ternary (divf $bytes 1000) $bytes (eq $unit "m") | ceil | int64 -}}
{{- end -}}

{{/* The directories of a single server with parity, separated by spaces. Empty without parity. */}}
{{- define "rucket.parityDisks" -}}
{{- if .Values.persistence.parity -}}
{{- $paths := list -}}
{{- range .Values.persistence.devices }}{{ $paths = append $paths (printf "/devices/%s/rucket" .name) }}{{ end -}}
{{- prepend (sortAlpha $paths) "/data" | join " " -}}
{{- end -}}
{{- end -}}

{{/* Takes the root context and the live StatefulSet, which is empty during an installation. */}}
{{- define "rucket.validateParity" -}}
{{- $root := first . -}}
{{- $values := $root.Values.persistence -}}
{{- if and (last .) (ne (dig "metadata" "annotations" "rucket/parity-disks" "" (last .)) (include "rucket.parityDisks" $root)) -}}
{{- fail "persistence.parity and the devices of a server with parity cannot change. Restore their previous values. For another layout, install a new release and copy the objects to it." -}}
{{- end -}}
{{- if $values.parity -}}
{{- if ne (int $root.Values.replicaCount) 1 -}}
{{- fail "persistence.parity needs replicaCount 1. A cluster spreads its fragments over the volumes of all pods without this value." -}}
{{- end -}}
{{- if or (lt (len $values.devices) 2) (gt (len $values.devices) 15) -}}
{{- fail "persistence.parity needs 2 to 15 entries in persistence.devices, in addition to the data volume." -}}
{{- end -}}
{{- range append $values.devices (pick $values "weight") -}}
{{- if or .draining .storageClasses (ne (toString (dig "weight" 1 .)) "1") -}}
{{- fail "With persistence.parity, every volume stores a fragment of each object. Remove weight, storageClasses and draining from `persistence`." -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{- define "rucket.validateVolumes" -}}
{{- if and .Values.persistence.existingClaim (gt (int .Values.replicaCount) 1) -}}
{{- fail (printf "persistence.existingClaim is for a single server, because the pods of a cluster cannot share a volume. For a cluster, create the claims data-%s-0, data-%[1]s-1 and so on before you install the chart." (include "rucket.fullname" .)) -}}
{{- end -}}
{{- $taken := list "data" "tmp" "config" "settings" "kubernetes" "tls" "backup" -}}
{{- range .Values.extraVolumes }}{{ $taken = append $taken .name }}{{ end -}}
{{- range .Values.persistence.devices -}}
{{- if has .name $taken -}}
{{- fail (printf "persistence.devices: the pod already has a volume named %s. Choose another name." .name) -}}
{{- end -}}
{{- $taken = append $taken .name -}}
{{- end -}}
{{- if and .Values.persistence.devices (.Values.settings.storage).devices -}}
{{- fail "settings.storage.devices would replace the devices of persistence.devices. Set only one of them." -}}
{{- end -}}
{{- end -}}

{{/*
"true" if the claim templates differ from those of the live StatefulSet. Takes the root context and the StatefulSet.
Fails for a change that Kubernetes cannot make.
*/}}
{{- define "rucket.volumesChange" -}}
{{- $root := first . -}}
{{- $set := last . -}}
{{- $live := dict -}}
{{- range $set.spec.volumeClaimTemplates }}{{ $_ := set $live .metadata.name .spec }}{{ end -}}
{{- $claims := include "rucket.claims" $root | fromJsonArray -}}
{{- $differs := ne (len $claims) (len $live) -}}
{{- range $claims -}}
{{- $spec := get $live .name -}}
{{- if $spec -}}
{{- $size := $spec.resources.requests.storage -}}
{{- $growth := sub (include "rucket.bytes" .size) (include "rucket.bytes" $size) -}}
{{- if lt $growth 0 -}}
{{- fail (printf "Volume %s has %s and cannot shrink to %s. Set its size in `persistence` to %[2]s or more." .name $size .size) -}}
{{- end -}}
{{- if ne (default "" .storageClass) (default "" $spec.storageClassName) -}}
{{- fail (printf "Volume %s has the storage class %q, which cannot change. Keep its storageClass in `persistence`." .name (default "" $spec.storageClassName)) -}}
{{- end -}}
{{- $differs = or $differs (gt $growth 0) -}}
{{- else -}}
{{- $differs = true -}}
{{- end -}}
{{- end -}}
{{- $existing := "" -}}
{{- range $set.spec.template.spec.volumes }}{{ if eq .name "data" }}{{ $existing = .persistentVolumeClaim.claimName }}{{ end }}{{ end -}}
{{- if or $differs (ne $existing (default "" $root.Values.persistence.existingClaim)) }}true{{ end -}}
{{- end -}}
