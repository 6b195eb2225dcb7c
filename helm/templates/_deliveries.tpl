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

{{/* Workers have another name than nodes, so that the Service of the nodes does not select them. */}}
{{- define "weir.workerSelector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-delivery-worker
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "weir.workerSpec" -}}
serviceAccountName: {{ include "weir.name" . }}-delivery-worker
# A worker needs up to 20 s to finish its batches.
terminationGracePeriodSeconds: 30
topologySpreadConstraints:
  - maxSkew: 1
    topologyKey: kubernetes.io/hostname
    whenUnsatisfiable: ScheduleAnyway
    labelSelector:
      matchLabels: {{- include "weir.workerSelector" . | nindent 8 }}
{{- end }}

{{- define "weir.workerContainer" -}}
{{- $workers := .Values.deliveries.workers -}}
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
  {{- if .Values.deliveries.credentialsSecret }}
  - --credentials-dir=/etc/weir-credentials
  {{- end }}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
{{- end }}

{{- define "weir.checkDeliveries" -}}
{{- $deliveries := .Values.deliveries | default dict }}
{{- if and $deliveries.definitions (not $deliveries.allowedDestinations) }}
{{- fail "deliveries.definitions cannot write anywhere: list the URL prefixes of their destinations in deliveries.allowedDestinations" }}
{{- end }}
{{- if and ($deliveries.workers).allowedTo (not (include "weir.hasWorkers" .)) }}
{{- fail "deliveries.workers.allowedTo has no effect without workers: set deliveries.workers.replicas" }}
{{- end }}
{{- end }}
