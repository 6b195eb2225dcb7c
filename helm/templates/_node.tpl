{{/* The pod of a node: {root, set}. It does not depend on the number of pods, so adding brokers restarts none. */}}

{{- define "weir.podLabels" -}}
{{ include "weir.selector" .root }}
app.kubernetes.io/component: {{ .set.name }}
{{- end }}

{{/* Empty without maintenance. The values of release 0.2.0 lack the key. */}}
{{- define "weir.maintenanceSeconds" -}}
{{- with int (dig "maintenanceSeconds" 3600 .Values.broker) }}{{ . }}{{ end }}
{{- end }}

{{- define "weir.nodePod" -}}
{{- $isBroker := contains "broker" .set.roles }}{{ $values := get .root.Values .set.values }}
{{- $options := dict "root" .root "values" $values "usesStore" $isBroker "isNode" true }}
{{- if $isBroker }}{{ $_ := set $options "grants" (include "weir.brokerGrants" .root) }}{{ end }}
{{- /* With release 0.3, a sidecar needed a copy of the whole container, which reads these files. */}}
{{- $_ := set $options "readsFiles" (or .root.Values.offline (contains "/etc/weir/" (toJson $values.podSpec))) }}
{{- $_ := set $options "spec" (include "weir.nodeSpec" . | fromYaml) }}
{{- include "weir.pod" (set $options "steps" (list (include "weir.nodeContainer" . | fromYaml))) }}
{{- end }}

{{- define "weir.nodeSpec" -}}
{{- $broker := .root.Values.broker }}{{ $isBroker := contains "broker" .set.roles }}{{ $selected := include "weir.podLabels" . }}
{{- $usesApi := or $broker.volume.autoscaling.enabled (include "weir.maintenanceSeconds" .root) (include "weir.issuer" .root) -}}
serviceAccountName: {{ include "weir.name" .root }}
automountServiceAccountToken: {{ and $isBroker (not (empty $usesApi)) }}
terminationGracePeriodSeconds: {{ ternary (add 40 (int $broker.shutdownWaitSeconds)) 30 $isBroker }}
topologySpreadConstraints:
{{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - maxSkew: 1
    topologyKey: {{ . }}
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- $selected | nindent 8 }}
{{- end }}
{{- end }}

{{- define "weir.nodeContainer" -}}
{{- $root := .root }}{{ $isBroker := contains "broker" .set.roles -}}
volumeMounts: [{name: data, mountPath: /var/lib/weir}]
env:
  - name: NODE_ID
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  - name: RACK
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ $root.Values.rackLabel }}']"}}
  - name: MACHINE
    valueFrom: {fieldRef: {fieldPath: status.hostIP}}
  # Use a subdirectory, because some file systems create their own directory in the volume's root.
  - {name: WEIR_LOG_DIRS, value: /var/lib/weir/data}
{{- if $isBroker }}
  - name: POD_REVISION
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['controller-revision-hash']"}}
{{- range $listener := include "weir.externalListeners" $root | fromYamlArray }}
{{- range $id := include "weir.possibleIds" $.set | fromJsonArray }}
  - name: {{ $listener.variable }}_{{ int $id }}
    value: {{ include "weir.externalAddress" (dict "root" $root "id" (int $id) "offset" $listener.offset) | replace "${env:MACHINE}" "$(MACHINE)" | quote }}
{{- end }}
{{- end }}
{{- end }}
ports:
  - {name: http, containerPort: 9644}
{{- range include "weir.listenersOf" . | fromYamlArray }}
  - {name: {{ lower .name }}, containerPort: {{ .port }}}
{{- end }}
{{- if and $isBroker (include "weir.hasRegistry" $root) }}
  - {name: registry, containerPort: 8081}
{{- end }}
{{- if and $isBroker (include "weir.hasAws" $root) }}
  - {name: aws, containerPort: 4567}
{{- end }}
{{- if $root.Values.offline }}
args: [server, --idle]
{{- else }}
{{ include "weir.runningNode" . }}
{{- end }}
{{- end }}

{{- define "weir.runningNode" -}}
{{- $properties := include "weir.properties" (dict "root" .root "set" .set "id" "@NODE_ID@") -}}
# The settings are part of the pod, so that a broker that is no canary keeps its former ones.
args: [server, --properties, {{ printf "%s\n" $properties | include "weir.argument" | replace "@NODE_ID@" "$(NODE_ID)" | toJson }}]
{{- with and (contains "broker" .set.roles) (include "weir.maintenanceSeconds" .root) }}
# The balancer does not replace the replicas of a broker that a rollout has stopped.
lifecycle:
  preStop:
    exec: {command: [weir, cluster, pre-stop, {{ include "weir.name" $.root }}-{{ $.set.name }}, --for, {{ . }}s]}
{{- end }}
livenessProbe:
  httpGet: {path: /healthz, port: http{{ if include "weir.hasHttps" .root }}, scheme: HTTPS{{ end }}}
  initialDelaySeconds: 30
  periodSeconds: 10
  timeoutSeconds: 5
  failureThreshold: 6
# A rolling update must wait until this pod has caught up, not only until it runs.
readinessProbe:
  httpGet: {path: /readyz/in-sync, port: http{{ if include "weir.hasHttps" .root }}, scheme: HTTPS{{ end }}}
  periodSeconds: 2
  timeoutSeconds: 2
{{- end }}
