{{/* server.properties of one node: {root, set, id}. Later lines take precedence, so user settings come last. */}}
{{- define "weir.properties" -}}
{{- $root := .root }}{{ $values := .root.Values }}
{{- $replicas := min 3 (int $values.broker.replicas) -}}
process.roles={{ .set.roles }}
node.id={{ .id }}
cluster.id={{ include "weir.clusterId" $root }}
controller.quorum.voters={{ include "weir.voters" $root }}
controller.listener.names=CONTROLLER
{{ include "weir.listeners" . }}
listener.security.protocol.map={{ include "weir.protocols" $root }}
weir.http.address=0.0.0.0:9644
{{ include "weir.consoleProperties" $root }}
default.replication.factor={{ $replicas }}
offsets.topic.replication.factor={{ $replicas }}
transaction.state.log.replication.factor={{ $replicas }}
share.coordinator.state.topic.replication.factor={{ $replicas }}
min.insync.replicas={{ max 1 (sub $replicas 1) }}
transaction.state.log.min.isr={{ max 1 (sub $replicas 1) }}
share.coordinator.state.topic.min.isr={{ max 1 (sub $replicas 1) }}
{{- if ($values.broker.autoscaling).enabled }}
weir.balancer.mode=balance
{{- end }}
{{- if contains "broker" .set.roles }}
{{ include "weir.brokerProperties" . }}
{{- else }}{{ include "weir.providers" (dict "root" $root "names" list) }}
{{- end }}
{{- include "weir.storeProperties" . }}
{{- if include "weir.isSecured" $root }}
{{ include "weir.securityProperties" $root }}
{{- end }}
{{- range $name, $value := $values.settings }}
{{ $name }}={{ include "weir.value" $value }}
{{- end }}
{{- end }}

{{- define "weir.brokerProperties" -}}
{{- $broker := .root.Values.broker -}}
inter.broker.listener.name={{ ternary "NODES" "INTERNAL" (eq (include "weir.isSecured" .root) "true") }}
{{- include "weir.providers" (dict "root" .root "names" (list "env")) }}
broker.rack=${env:RACK}
weir.shutdown.wait.ms={{ mul 1000 (int $broker.shutdownWaitSeconds) }}
{{- include "weir.registryProperties" .root }}
{{- include "weir.awsProperties" .root }}
{{- include "weir.deliveryProperties" .root }}
{{- if $broker.volume.autoscaling.enabled }}
weir.storage.autoscaling.claim=data-{{ include "weir.name" .root }}-{{ .set.name }}-{{ .id }}
weir.storage.autoscaling.min.bytes={{ include "weir.bytes" $broker.volume.size }}
weir.storage.autoscaling.max.bytes={{ include "weir.bytes" $broker.volume.autoscaling.maxSize }}
weir.storage.autoscaling.target.percent={{ int $broker.volume.autoscaling.targetPercent }}
{{- end }}
{{- end }}

{{- define "weir.listeners" -}}
{{- $listeners := list }}{{ $advertised := list }}{{ $host := include "weir.host" . }}
{{- if contains "broker" .set.roles }}
{{- $listeners = append $listeners "INTERNAL://:9092" }}
{{- $advertised = append $advertised (printf "INTERNAL://%s:9092" $host) }}
{{- if include "weir.isSecured" .root }}
{{- $listeners = append $listeners "NODES://:9091" }}
{{- $advertised = append $advertised (printf "NODES://%s:9091" $host) }}
{{- end }}
{{- if .root.Values.external.type }}
{{- $listeners = append $listeners (printf "EXTERNAL://:%d" (int .root.Values.external.port)) }}
{{- $advertised = append $advertised (printf "EXTERNAL://%s" (include "weir.externalAddress" .)) }}
{{- end }}
{{- end }}
{{- if contains "controller" .set.roles }}
{{- $listeners = append $listeners "CONTROLLER://:9093" }}
{{- $advertised = append $advertised (printf "CONTROLLER://%s:9093" $host) }}
{{- end -}}
listeners={{ join "," $listeners }}
advertised.listeners={{ join "," $advertised }}
{{- end }}

{{- define "weir.externalHost" -}}
{{- $id := toString .id }}
{{- with .root.Values.external }}{{ get .hosts $id | default (replace "{id}" $id .host) }}{{ end }}
{{- end }}

{{/* The address of a node for external clients. */}}
{{- define "weir.externalAddress" -}}
{{- $external := .root.Values.external }}{{ $id := toString .id }}
{{- $host := include "weir.externalHost" . }}
{{- $port := int $external.advertisedPort | default (int $external.port) }}
{{- if eq $external.type "NodePort" }}
{{- $host = $host | default "${env:MACHINE}" }}{{ $port = add (int $external.firstNodePort) .id }}
{{- end }}
{{- if not $host }}
{{- fail (printf "external.host is not set: set it to the host that clients connect to, for example b{id}.kafka.example.com, or set external.hosts.%s" $id) }}
{{- end -}}
{{ $host }}:{{ $port }}
{{- end }}

{{- define "weir.voters" -}}
{{- $set := first (include "weir.sets" . | fromYamlArray) }}{{ $voters := list }}
{{- range $id := until (int .Values.controller.replicas) }}
{{- $voters = append $voters (printf "%d@%s:9093" $id (include "weir.host" (dict "root" $ "set" $set "id" $id))) }}
{{- end }}
{{- join "," $voters }}
{{- end }}

{{/* Large YAML numbers are parsed as floating-point values. */}}
{{- define "weir.value" -}}
{{- if kindIs "float64" . }}{{ if eq . (floor .) }}{{ int64 . }}{{ else }}{{ . }}{{ end }}{{ else }}{{ . }}{{ end }}
{{- end }}
