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

{{/* The name, namespace and labels of an object: (list ROOT SUFFIX) */}}
{{- define "weir.metadata" -}}
name: {{ include "weir.name" (first .) }}{{ last . }}
namespace: {{ (first .).Release.Namespace }}
labels: {{- include "weir.labels" (first .) | nindent 2 }}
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

{{/* The installed StatefulSet of the broker-only nodes, as JSON. It is empty for tools that only render the chart. */}}
{{- define "weir.installedBrokers" -}}
{{- /* Many templates need it, and all must see the same. Subcharts share .Release. */}}
{{- $name := printf "%s-broker" (include "weir.name" .) }}
{{- if not (hasKey .Release $name) }}
{{- $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $found := dict "replicas" (dig "spec" "replicas" 0 $set) "isReconciled" (dig "metadata" "annotations" "weir/reconciled" "" $set) }}
{{- $_ := set .Release $name (ternary (toJson $found) "{}" (not (empty $set))) }}
{{- end }}
{{- get .Release $name }}
{{- end }}

{{/* The reconciler owns the number of brokers, so the StatefulSet omits it. Release 0.3 has set that field, however, and
Helm would reset it to 1 if it disappeared. For such a release, this is the present number. */}}
{{- define "weir.keptReplicas" -}}
{{- with include "weir.installedBrokers" . | fromJson }}{{ if not .isReconciled }}{{ int .replicas }}{{ end }}{{ end }}
{{- end }}

{{- define "weir.brokersMax" -}}
{{- if (.Values.broker.autoscaling).enabled }}{{ int .Values.broker.autoscaling.maxReplicas }}{{ else }}{{ int .Values.broker.replicas }}{{ end }}
{{- end }}

{{/* The StatefulSets. A node's id is the ordinal of its pod. `values` is the key of the set's values, `replicas` the
wanted number of pods, and `limit` the most that it can have. Brokers that are still to be drained count for the limit. */}}
{{- define "weir.sets" -}}
{{- $controllers := int .Values.controller.replicas }}{{ $others := ternary $controllers 0 .Values.combined }}
{{- if .Values.combined }}
- {name: node, first: 0, replicas: {{ $controllers }}, limit: {{ $controllers }}, roles: "broker,controller", values: broker}
{{- else }}
- {name: controller, first: 0, replicas: {{ $controllers }}, limit: {{ $controllers }}, roles: controller, values: controller}
{{- end }}
{{- $installed := include "weir.installedBrokers" . | fromJson }}{{ $present := int $installed.replicas }}
{{- $min := sub (int .Values.broker.replicas) $others }}{{ $max := sub (include "weir.brokersMax" . | int) $others }}
{{- if or (gt $max 0) $installed }}
- {name: broker, first: {{ include "weir.firstBroker" . }}, replicas: {{ max $min (min $present $max) }}, limit: {{ max $max $present }}, roles: broker, values: broker}
{{- end }}
{{- end }}

{{/* The ids that the pods of a set can have, rounded up so that most changes of their number leave the list alone. */}}
{{- define "weir.possibleIds" -}}
{{- $count := ternary (mul 32 (add1 (div (int .limit) 32))) (int .limit) (eq .name "broker") }}
{{- untilStep (int .first) (int (add .first $count)) 1 | toJson }}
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

{{/* Text as an argument of a container. Kubernetes would replace $(NAME), and turns $$ into $. */}}
{{- define "weir.argument" -}}
{{- regexReplaceAll "(\\$+)(\\()|(\\${2,})" . "${1}${1}${2}${3}${3}" }}
{{- end }}
