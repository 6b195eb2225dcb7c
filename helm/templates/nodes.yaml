{{- $sets := include "weir.sets" . | fromYamlArray }}
{{- range $set := $sets }}
{{- $part := dict "root" $ "set" $set }}{{ $values := get $.Values $set.values }}
{{- $name := printf "%s-%s" (include "weir.name" $) $set.name }}{{ $isScaled := eq $set.name "broker" }}
{{- $replicas := ternary (include "weir.keptReplicas" $) (toString $set.replicas) $isScaled }}
{{- /* Volume claim templates are immutable, but release 0.3 let users raise the size. */}}
{{- $size := $values.volume.size }}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
{{- $size = (index .spec.volumeClaimTemplates 0).spec.resources.requests.storage }}
{{- $isOffline := or $.Values.offline (contains "[\"server\",\"--idle\"]" (toJson .spec.template)) }}
{{- if and .status (lt (int .status.readyReplicas) (int .spec.replicas)) (not (or $.Values.upgradeWhileDegraded $isOffline)) }}
{{- include "weir.checkPodsReady" (dict "root" $ "name" $name "first" $set.first "count" (min .spec.replicas $set.replicas)) }}
{{- end }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "weir.metadata" (list $ (printf "-%s" $set.name)) | nindent 2 }}
    app.kubernetes.io/component: {{ $set.name }}
  annotations:
    weir/reconciled: {{ ternary "" "true" (and $isScaled (ne $replicas "")) | quote }}
    {{- if and $isScaled $.Values.combined }}
    # If the values no longer need this set, it stays until the reconciler has drained its brokers.
    argocd.argoproj.io/sync-options: Prune=false
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    {{- end }}
spec:
  serviceName: {{ include "weir.name" $ }}-nodes
  {{- with $replicas }}
  replicas: {{ . }}
  {{- end }}
  ordinals: {start: {{ $set.first }}}
  # A new quorum needs all its controllers. Also, a pod that fails to start must be replaced once the cause is fixed.
  podManagementPolicy: Parallel
  minReadySeconds: {{ int (dig "minReadySeconds" 35 $.Values.AsMap) }}
  {{- if and $isScaled $.Values.combined }}
  # The reconciler replaces these pods after those of the other set, so that only one broker is away.
  updateStrategy: {type: OnDelete, rollingUpdate: null}
  {{- else }}
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {partition: {{ include "weir.updateFrom" (dict "root" $ "set" $set "last" (last $sets)) }}}
  {{- end }}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "weir.podLabels" $part | nindent 6 }}
  template:
    {{- $labels := include "weir.podLabels" $part }}
    {{- if contains "broker" $set.roles }}{{ $labels = printf "%s\nweir/broker: 'true'" $labels }}{{ end }}
    {{- $hash := dict "weir/secret-settings" (include "weir.movedSettings" $ | sha256sum) }}
    metadata: {{- include "weir.podMetadata" (dict "labels" $labels "annotations" $hash "values" $values) | nindent 6 }}
    spec: {{- include "weir.nodePod" $part | nindent 6 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.volume.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ $size }}}}
{{- end }}

{{- /* The number of pods in a set that are not updated: all except the canaries. {root, set, last: the last set} */}}
{{- define "weir.updateFrom" -}}
{{- $canaries := int .root.Values.broker.canaries }}
{{- if or (eq $canaries 0) .root.Values.offline (not (contains "broker" .set.roles)) }}0
{{- else if or (eq .set.name .last.name) (eq (int .last.replicas) 0) }}{{ max 0 (sub (int .set.replicas) $canaries) }}
{{- else }}{{ .set.replicas }}
{{- end }}
{{- end }}
