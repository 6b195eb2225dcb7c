{{/* The pod spec of a StatefulSet: {root, set}. It does not depend on the replica count, so adding brokers restarts no
pod. */}}

{{- define "weir.podLabels" -}}
{{ include "weir.selector" .root }}
app.kubernetes.io/component: {{ .set.name }}
{{- end }}

{{/* Empty without maintenance. The values of release 0.2.0 lack the key. */}}
{{- define "weir.maintenanceSeconds" -}}
{{- with int (dig "maintenanceSeconds" 3600 .Values.broker) }}{{ . }}{{ end }}
{{- end }}

{{- define "weir.podSpec" -}}
{{- $broker := .root.Values.broker }}{{ $isBroker := contains "broker" .set.roles }}{{ $selected := include "weir.podLabels" . -}}
serviceAccountName: {{ include "weir.name" .root }}
automountServiceAccountToken: {{ and $isBroker (or $broker.volume.autoscaling.enabled (ne (include "weir.maintenanceSeconds" .root) "")) }}
enableServiceLinks: false # The variables of a Service named weir, such as WEIR_PORT, would be read as settings.
terminationGracePeriodSeconds: {{ ternary (add 40 (int $broker.shutdownWaitSeconds)) 30 $isBroker }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
{{- range . }}
  - name: {{ . }}
{{- end }}
{{- end }}
topologySpreadConstraints:
{{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
  - maxSkew: 1
    topologyKey: {{ . }}
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- $selected | nindent 8 }}
{{- end }}
containers:
  - {{- include "weir.container" . | nindent 4 }}
volumes:
  - {{- include "weir.settingsVolume" (dict "root" .root) | nindent 4 }}
{{- if $isBroker }}{{ include "weir.storeVolume" .root }}{{ include "weir.grantsVolume" (include "weir.brokerGrants" .root) }}{{ end }}
{{- end }}

{{- define "weir.container" -}}
{{- $isBroker := contains "broker" .set.roles -}}
name: weir
image: {{ include "weir.image" .root | quote }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
args: [server, --config, /etc/weir/$(NODE_ID).properties]
env:
  - name: NODE_ID
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  - name: RACK
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['{{ .root.Values.rackLabel }}']"}}
{{- if $isBroker }}
  - name: POD_REVISION
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['controller-revision-hash']"}}
{{- end }}
  - name: MACHINE
    valueFrom: {fieldRef: {fieldPath: status.hostIP}}
  # Use a subdirectory, because some file systems create their own directory in the volume's root.
  - {name: WEIR_LOG_DIRS, value: /var/lib/weir/data}
  # For commands: kubectl exec POD -- weir broker list
  - {name: WEIR_BOOTSTRAP, value: "{{ include "weir.bootstrap" .root }}"}
{{- if include "weir.isSecured" .root }}
  - {name: WEIR_COMMAND_CONFIG, value: /etc/weir/client.properties}
{{- end }}
{{- if $isBroker }}{{ include "weir.storeEnvironment" .root }}{{ end }}
ports:
  - {name: http, containerPort: 9644}
{{- if $isBroker }}
  - {name: internal, containerPort: 9092}
{{- if include "weir.isSecured" .root }}
  - {name: nodes, containerPort: 9091}
{{- end }}
{{- if include "weir.hasRegistry" .root }}
  - {name: registry, containerPort: 8081}
{{- end }}
{{- if include "weir.hasAws" .root }}
  - {name: aws, containerPort: 4567}
{{- end }}
{{- if .root.Values.external.type }}
  - {name: external, containerPort: {{ int .root.Values.external.port }}}
{{- end }}
{{- end }}
{{- if contains "controller" .set.roles }}
  - {name: controller, containerPort: 9093}
{{- end }}
{{- with and $isBroker (include "weir.maintenanceSeconds" .root) }}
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
resources: {{- toYaml (get .root.Values .set.values).resources | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
  - {name: data, mountPath: /var/lib/weir}
  - {name: settings, mountPath: /etc/weir, readOnly: true}
{{- if $isBroker }}{{ include "weir.storeMount" .root }}{{ include "weir.grantsMount" (include "weir.brokerGrants" .root) }}{{ end }}
{{- end }}
