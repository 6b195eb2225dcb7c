{{- range $set := include "weir.sets" . | fromYamlArray }}
{{- $part := dict "root" $ "set" $set }}{{ $values := get $.Values $set.values }}
{{- $name := printf "%s-%s" (include "weir.name" $) $set.name }}
{{- /* Volume claim templates are immutable. Brokers expand their volumes themselves. */}}
{{- $size := $values.volume.size }}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
{{- $size = (index .spec.volumeClaimTemplates 0).spec.resources.requests.storage }}
{{- if and .status (lt (int .status.readyReplicas) (int .spec.replicas)) (not $.Values.upgradeWhileDegraded) }}
{{- include "weir.checkPodsReady" (dict "root" $ "name" $name "first" $set.first "count" (min .spec.replicas $set.replicas)) }}
{{- end }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "weir.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $set.name }}
spec:
  serviceName: {{ include "weir.name" $ }}-nodes
  replicas: {{ $set.replicas }}
  ordinals: {start: {{ $set.first }}}
  # A new quorum needs all its controllers. Also, a pod that fails to start must be replaced once the cause is fixed.
  podManagementPolicy: Parallel
  # Wait until a new pod's address has propagated before replacing the next pod. Otherwise clients would lose two
  # brokers.
  minReadySeconds: 10
  updateStrategy:
    type: RollingUpdate
    rollingUpdate: {partition: {{ include "weir.updateFrom" $part }}}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels: {{- include "weir.podLabels" $part | nindent 6 }}
  template:
    metadata:
      labels: {{- include "weir.podLabels" $part | nindent 8 }}
        {{- if contains "broker" $set.roles }}
        weir/broker: "true"
        {{- end }}
        {{- with $values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        # A hash of the first node's settings. Those of the other nodes differ only in the id.
        weir/settings: {{ printf "%s %s" (include "weir.properties" (dict "root" $ "set" $set "id" $set.first)) (toJson $.Values.external) | sha256sum }}
        {{- with $values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec: {{- mergeOverwrite (include "weir.podSpec" $part | fromYaml) (deepCopy $values.podSpec) | toYaml | nindent 6 }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.volume.storageClass }}
        storageClassName: {{ . }}
        {{- end }}
        resources: {requests: {storage: {{ $size }}}}
{{- end }}

{{- /* The number of pods in a set that are not updated: all except the canaries. */}}
{{- define "weir.updateFrom" -}}
{{- $canaries := int .root.Values.broker.canaries }}
{{- if or (eq $canaries 0) (not (contains "broker" .set.roles)) }}0
{{- else if or (eq .set.name "broker") (eq (include "weir.brokersAlone" .root) "0") }}{{ max 0 (sub (int .set.replicas) $canaries) }}
{{- else }}{{ .set.replicas }}
{{- end }}
{{- end }}
