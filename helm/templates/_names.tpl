{{/* Names, labels and the sets of nodes. */}}

{{- define "weir.name" -}}
{{- if .Values.fullnameOverride }}{{ .Values.fullnameOverride | trunc 40 | trimSuffix "-" }}
{{- else if contains .Chart.Name .Release.Name }}{{ .Release.Name | trunc 40 | trimSuffix "-" }}
{{- else }}{{ printf "%s-%s" .Release.Name .Chart.Name | trunc 40 | trimSuffix "-" }}
{{- end }}
{{- end }}

{{- define "weir.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "weir.labels" -}}
{{ include "weir.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{- define "weir.image" -}}
{{- with .Values.image }}
{{- .repository }}{{ if .digest }}@{{ .digest }}{{ else }}:{{ .tag | default $.Chart.AppVersion }}{{ end }}
{{- end }}
{{- end }}

{{- define "weir.clusterId" -}}
{{ .Values.clusterId | default (printf "%s-%s" .Release.Namespace (include "weir.name" .)) }}
{{- end }}

{{/* The first id of broker-only nodes. Controller ids start at 0, so the ranges do not overlap. */}}
{{- define "weir.firstBroker" -}}100{{- end }}

{{/* The highest number of broker-only nodes. */}}
{{- define "weir.brokersAloneMax" -}}
{{- $brokers := .Values.broker.replicas }}
{{- if (.Values.broker.autoscaling).enabled }}{{ $brokers = .Values.broker.autoscaling.maxReplicas }}{{ end }}
{{- sub (int $brokers) (ternary (int .Values.controller.replicas) 0 .Values.combined) }}
{{- end }}

{{/* The number of broker-only nodes. An upgrade keeps what the autoscaler has set, within the limits. */}}
{{- define "weir.brokersAlone" -}}
{{- $count := sub (int .Values.broker.replicas) (ternary (int .Values.controller.replicas) 0 .Values.combined) }}
{{- if (.Values.broker.autoscaling).enabled }}
{{- /* Many templates need the number, and all must see the same. */}}
{{- if not (hasKey .Release "installedBrokers") }}
{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-broker" (include "weir.name" .)) }}
{{- $_ := set .Release "installedBrokers" (dig "spec" "replicas" 0 $installed) }}
{{- end }}
{{- $count = max $count (min (int .Release.installedBrokers) (int (include "weir.brokersAloneMax" .))) }}
{{- end }}
{{- $count }}
{{- end }}

{{/* The StatefulSets. A node's id is the ordinal of its pod. `values` is the key of the set's values, and
`limit` the number of pods that it can grow to. */}}
{{- define "weir.sets" -}}
{{- if .Values.combined }}
- {name: node, first: 0, replicas: {{ int .Values.controller.replicas }}, limit: {{ int .Values.controller.replicas }}, roles: "broker,controller", values: broker}
{{- else }}
- {name: controller, first: 0, replicas: {{ int .Values.controller.replicas }}, limit: {{ int .Values.controller.replicas }}, roles: controller, values: controller}
{{- end }}
{{- with int (include "weir.brokersAloneMax" .) }}
- {name: broker, first: {{ include "weir.firstBroker" $ }}, replicas: {{ include "weir.brokersAlone" $ }}, limit: {{ . }}, roles: broker, values: broker}
{{- end }}
{{- end }}

{{/* The DNS name of a node within Kubernetes. */}}
{{- define "weir.host" -}}
{{- $name := include "weir.name" .root -}}
{{ $name }}-{{ .set.name }}-{{ .id }}.{{ $name }}-nodes.{{ .root.Release.Namespace }}.svc.{{ .root.Values.clusterDomain }}
{{- end }}

{{/* A size as a number of bytes. */}}
{{- define "weir.bytes" -}}
{{- $units := dict "Ki" 1024 "Mi" 1048576 "Gi" 1073741824 "Ti" 1099511627776 "Pi" 1125899906842624 -}}
{{- $unit := regexFind "[KMGTP]i$" . -}}
{{- mul (int64 (trimSuffix $unit .)) (int64 (get $units $unit | default 1)) -}}
{{- end }}
