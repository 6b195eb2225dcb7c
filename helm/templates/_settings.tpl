{{/* server.properties of a node: {root, set, id, precedesRelease}. The id @NODE_ID@ stands for any pod of the set. Later
lines take precedence, so user settings come last. */}}
{{- define "weir.properties" -}}
{{- $root := .root }}{{ $values := .root.Values }}
{{- $replicas := min 3 (int $values.broker.replicas) -}}
process.roles={{ .set.roles }}
node.id={{ .id }}
cluster.id={{ include "weir.clusterId" $root }}
controller.quorum.voters={{ include "weir.voters" $root }}
controller.listener.names={{ include "weir.controllerListeners" $root }}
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
{{ include "weir.securityProperties" . }}
{{- end }}
{{- include "weir.secretProperties" . }}
{{- $moved := include "weir.movedSettings" $root | fromJson }}
{{- range $name, $value := $values.settings }}{{ if not (hasKey $moved $name) }}
{{- include "weir.clientProperty" (list $root $name (include "weir.value" $value)) }}
{{- end }}{{ end }}
{{- end }}

{{/* A line that may have the prefix of a client listener: (list ROOT NAME VALUE). The listeners of
security.migration get the settings of the listeners that they stand beside. */}}
{{- define "weir.clientProperty" }}
{{ index . 1 }}={{ last . }}
{{- $words := splitList "." (index . 1) }}
{{- if and (include "weir.migration" (first .)) (regexMatch "^listener\\.name\\.(internal|external)\\." (index . 1)) }}
listener.name.{{ include "weir.secureListener" (index $words 2) }}.{{ slice $words 3 | join "." }}={{ last . }}
{{- end }}
{{- end }}

{{- define "weir.brokerProperties" -}}
{{- $broker := .root.Values.broker -}}
inter.broker.listener.name={{ ternary "NODES" "INTERNAL" (eq (include "weir.nodesUseTls" .root) "true") }}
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

{{/* The listeners of a set: {root, set}. SECURE, SECURE-EXTERNAL and QUORUM are the ports with TLS of a cluster that was
secured while it ran. */}}
{{- define "weir.listenersOf" -}}
{{- $migration := include "weir.migration" .root }}
{{- if contains "broker" .set.roles }}
- {name: INTERNAL, port: 9092}
{{- if include "weir.isSecured" .root }}
- {name: NODES, port: 9091}
{{- end }}
{{- if $migration }}
- {name: SECURE, port: 9095}
{{- end }}
{{- include "weir.externalListeners" .root }}
{{- end }}
{{- if contains "controller" .set.roles }}
{{- range include "weir.controllerListeners" .root | splitList "," | sortAlpha }}
- {name: {{ . }}, port: {{ ternary 9090 9093 (eq . "QUORUM") }}}
{{- end }}
{{- end }}
{{- end }}

{{/* The listeners for external clients. Clients add the offset to the port of each Service. */}}
{{- define "weir.externalListeners" -}}
{{- if .Values.external.type }}
- {name: EXTERNAL, port: {{ int .Values.external.port }}, offset: 0, variable: EXTERNAL}
{{- if include "weir.migration" . }}
- {name: SECURE-EXTERNAL, port: 9096, offset: {{ int .Values.external.securePortOffset | default 500 }}, variable: SECURE_EXTERNAL}
{{- end }}
{{- end }}
{{- end }}

{{/* Nodes connect to the first. */}}
{{- define "weir.controllerListeners" -}}
{{- get (dict "listeners" "CONTROLLER,QUORUM" "nodes" "QUORUM,CONTROLLER" "done" "QUORUM") (include "weir.migration" .) | default "CONTROLLER" }}
{{- end }}

{{- define "weir.listeners" -}}
{{- $listeners := list }}{{ $advertised := list }}
{{- range include "weir.listenersOf" . | fromYamlArray }}
{{- $address := printf "%s:%d" (include "weir.host" $) (int .port) }}
{{- if and .variable (kindIs "string" $.id) }}{{ $address = printf "${env:%s_@NODE_ID@}" .variable }}
{{- else if .variable }}{{ $address = include "weir.externalAddress" (dict "root" $.root "id" $.id "offset" .offset) }}
{{- end }}
{{- $listeners = append $listeners (printf "%s://:%d" .name (int .port)) }}
{{- $advertised = append $advertised (printf "%s://%s" .name $address) }}
{{- end -}}
listeners={{ join "," $listeners }}
advertised.listeners={{ join "," $advertised }}
{{- end }}

{{- define "weir.externalHost" -}}
{{- $id := toString .id }}
{{- with .root.Values.external }}{{ get .hosts $id | default (replace "{id}" $id .host) }}{{ end }}
{{- end }}

{{/* The port of a broker's own Service: {root, id} */}}
{{- define "weir.externalPort" -}}
{{- with .root.Values.external }}{{ if .firstPort }}{{ add (int .firstPort) $.id }}{{ else }}{{ int .port }}{{ end }}{{ end }}
{{- end }}

{{/* The address of a node for external clients: {root, id, offset} */}}
{{- define "weir.externalAddress" -}}
{{- $external := .root.Values.external }}{{ $host := include "weir.externalHost" . }}
{{- if eq $external.type "NodePort" -}}
{{ $host | default "${env:MACHINE}" }}:{{ add (int $external.firstNodePort) .id (int .offset) }}
{{- else -}}
{{ $host }}:{{ add (int $external.advertisedPort | default (include "weir.externalPort" .)) (int .offset) }}
{{- end }}
{{- end }}

{{- define "weir.voters" -}}
{{- $set := first (include "weir.sets" . | fromYamlArray) }}{{ $voters := list }}
{{- $port := ternary 9090 9093 (hasPrefix "QUORUM" (include "weir.controllerListeners" .)) }}
{{- range $id := until (int .Values.controller.replicas) }}
{{- $voters = append $voters (printf "%d@%s:%d" $id (include "weir.host" (dict "root" $ "set" $set "id" $id)) $port) }}
{{- end }}
{{- join "," $voters }}
{{- end }}

{{/* Large YAML numbers are parsed as floating-point values. */}}
{{- define "weir.value" -}}
{{- if kindIs "float64" . }}{{ if eq . (floor .) }}{{ int64 . }}{{ else }}{{ . }}{{ end }}{{ else }}{{ . }}{{ end }}
{{- end }}
