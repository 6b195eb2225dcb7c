{{/* Deliveries. Values from an older chart have no `deliveries`. */}}
{{- define "weir.hasWorkers" -}}
{{- if gt (int ((.Values.deliveries).workers).replicas) 0 }}true{{ end }}
{{- end }}

{{/* The Secret with granted credentials, if brokers run the deliveries. */}}
{{- define "weir.brokerGrants" -}}
{{- if not (include "weir.hasWorkers" .) }}{{ (.Values.deliveries).credentialsSecret | default "" }}{{ end }}
{{- end }}

{{/* Lines of a broker's server.properties. */}}
{{- define "weir.deliveryProperties" -}}
{{- with (.Values.deliveries).allowedDestinations }}
weir.delivery.allowed.destinations={{ join "," . }}
{{- end }}
{{- if include "weir.brokerGrants" . }}
weir.delivery.credentials.dir=/etc/weir-credentials
{{- end }}
{{- if include "weir.hasWorkers" . }}
weir.delivery.run.on.brokers=false
{{- end }}
{{- end }}

{{/* An item of `volumes`, for the name of a Secret. It is mounted as a directory, so that pods see new credentials. */}}
{{- define "weir.grantsVolume" -}}
{{- with . }}
  - {name: credentials, secret: {secretName: {{ . | quote }}}}
{{- end }}
{{- end }}

{{- define "weir.grantsMount" -}}
{{- if . }}
  - {name: credentials, mountPath: /etc/weir-credentials, readOnly: true}
{{- end }}
{{- end }}

{{/* Workers have another name than nodes, so that the Service of the nodes does not select them. */}}
{{- define "weir.workerSelector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-delivery-worker
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "weir.workerPodSpec" -}}
{{- $grants := .Values.deliveries.credentialsSecret -}}
serviceAccountName: {{ include "weir.name" . }}-delivery-worker
automountServiceAccountToken: false
enableServiceLinks: false
# A worker needs up to 20 s to finish its batches.
terminationGracePeriodSeconds: 30
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
{{- range . }}
  - name: {{ . }}
{{- end }}
{{- end }}
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "weir.workerSelector" . | nindent 8 }}
containers:
  - {{- include "weir.workerContainer" . | nindent 4 }}
{{- if or (include "weir.isSecured" .) $grants }}
volumes:
{{- end }}
{{- if include "weir.isSecured" . }}
  - {{- include "weir.settingsVolume" (dict "root" .) | nindent 4 }}
{{- end }}
{{- include "weir.grantsVolume" $grants }}
{{- end }}

{{- define "weir.workerContainer" -}}
{{- $workers := .Values.deliveries.workers }}{{ $grants := .Values.deliveries.credentialsSecret -}}
name: weir
image: {{ include "weir.image" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
args:
  - delivery
  - worker
  - --name=$(POD_NAME)
  {{- with $workers.threads }}
  - --threads={{ int . }}
  {{- end }}
  {{- with $workers.batchMemory }}
  - --memory-bytes={{ include "weir.bytes" . }}
  {{- end }}
  {{- if $grants }}
  - --credentials-dir=/etc/weir-credentials
  {{- end }}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  # The inter-broker listener.
  - {name: WEIR_BOOTSTRAP, value: "{{ include "weir.bootstrap" . }}"}
{{- if include "weir.isSecured" . }}
  - {name: WEIR_COMMAND_CONFIG, value: /etc/weir/client.properties}
{{- end }}
resources: {{- toYaml ($workers.resources | default dict) | nindent 2 }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- if or (include "weir.isSecured" .) $grants }}
volumeMounts:
{{- end }}
{{- if include "weir.isSecured" . }}
  - {name: settings, mountPath: /etc/weir, readOnly: true}
{{- end }}
{{- include "weir.grantsMount" $grants }}
{{- end }}

{{- define "weir.checkDeliveries" -}}
{{- $deliveries := .Values.deliveries | default dict }}
{{- if and $deliveries.definitions (not $deliveries.allowedDestinations) }}
{{- fail "deliveries.definitions cannot write anywhere: list the URL prefixes of their destinations in deliveries.allowedDestinations" }}
{{- end }}
{{- if and $deliveries.definitions (include "weir.changesNodes" .) }}
{{- fail "deliveries.definitions cannot be applied while TLS is enabled or disabled: omit them from this upgrade, which keeps the deliveries, and add them in the next one" }}
{{- end }}
{{- if and ($deliveries.workers).allowedTo (not (include "weir.hasWorkers" .)) }}
{{- fail "deliveries.workers.allowedTo has no effect without workers: set deliveries.workers.replicas" }}
{{- end }}
{{- end }}
