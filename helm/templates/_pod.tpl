{{/* The spec of every pod of the chart.
  root, values: the values with `resources` and `podSpec`
  steps: the own fields of each container. All but the last are init containers.
  spec: the own fields of the pod
  isNode, readsFiles, precedesRelease: see weir.settingsVolume
  usesStore, grants: whether it gets the credentials of the object store, and the Secret with those for deliveries */}}
{{- define "weir.pod" -}}
{{- $pod := include "weir.basePod" . | fromYaml }}{{ $containers := list }}
{{- range $index, $own := .steps }}
{{- $container := include "weir.baseContainer" $ | fromYaml }}
{{- if lt (add1 $index) (len $.steps) }}{{ $_ := set $container "name" (printf "step-%d" (add1 $index)) }}{{ end }}
{{- include "weir.merge" (list $container $own) }}{{ $containers = append $containers $container }}
{{- end }}
{{- $_ := set $pod "containers" (list (last $containers)) }}
{{- with initial $containers }}{{ $_ := set $pod "initContainers" . }}{{ end }}
{{- include "weir.merge" (list $pod .spec) }}
{{- include "weir.merge" (list $pod (deepCopy (.values.podSpec | default dict))) }}
{{- toYaml $pod }}
{{- end }}

{{- define "weir.basePod" -}}
automountServiceAccountToken: false
enableServiceLinks: false # The variables of a Service named weir, such as WEIR_PORT, would be read as settings.
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
imagePullSecrets: [{{ range .root.Values.image.pullSecrets }}{name: {{ . | quote }}}, {{ end }}]
volumes:
{{- with include "weir.settingsVolume" . }}
  - {{- . | nindent 4 }}
{{- end }}
{{- if .usesStore }}{{ include "weir.storeVolume" .root }}{{ end }}
{{- with .grants }}
  # It is mounted as a directory, so that pods see new credentials.
  - {name: credentials, secret: {secretName: {{ . | quote }}}}
{{- end }}
{{- end }}

{{- define "weir.baseContainer" -}}
name: weir
image: {{ include "weir.image" .root | quote }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
resources: {{ toJson (.values.resources | default dict) }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
volumeMounts:
{{- if include "weir.settingsVolume" . }}
  - {name: settings, mountPath: /etc/weir, readOnly: true}
{{- end }}
{{- if .usesStore }}{{ include "weir.storeMount" .root }}{{ end }}
{{- if .grants }}
  - {name: credentials, mountPath: /etc/weir-credentials, readOnly: true}
{{- end }}
env:
  # For commands: kubectl exec POD -- weir broker list
  - {name: WEIR_BOOTSTRAP, value: "{{ include "weir.bootstrap" .root }}"}
{{- if and (include "weir.nodesUseTls" .root) (not .precedesRelease) }}
  - {name: WEIR_COMMAND_CONFIG, value: /etc/weir/client.properties}
{{- end }}
{{- if .usesStore }}{{ include "weir.storeEnvironment" .root }}{{ end }}
{{- end }}

{{/* Merges the second map into the first: (list BASE CHANGES). Items of the lists below replace those with the same name
or mount path, and containers are merged. Other lists are replaced, and null removes a field. */}}
{{- define "weir.merge" -}}
{{- $base := first . }}
{{- range $key, $value := last . }}{{ $old := get $base $key }}
{{- if kindIs "invalid" $value }}{{ $_ := unset $base $key }}
{{- else if and (kindIs "map" $old) (kindIs "map" $value) }}
{{- /* A probe or a hook has only one action. */}}{{ $actions := list "exec" "httpGet" "tcpSocket" "grpc" "sleep" }}
{{- range $action := $actions }}{{ if get $value $action }}{{ range without $actions $action }}{{ $_ := unset $old . }}{{ end }}{{ end }}{{ end }}
{{- include "weir.merge" (list $old $value) }}
{{- else if and (kindIs "slice" $old) (has $key (list "containers" "initContainers" "volumes" "volumeMounts" "env" "ports" "imagePullSecrets")) }}
{{- $id := ternary "mountPath" "name" (eq $key "volumeMounts") }}{{ $items := list }}{{ $rest := $value }}
{{- range $item := $old }}
{{- range $change := $value }}{{ if and (get $change $id) (eq (get $change $id) (get $item $id)) }}
{{- if hasSuffix "ontainers" $key }}{{ include "weir.merge" (list $item $change) }}{{ else }}{{ $item = $change }}{{ end }}
{{- $rest = without $rest $change }}
{{- end }}{{ end }}
{{- $items = append $items $item }}
{{- end }}
{{- $_ := set $base $key (concat $items $rest) }}
{{- else }}{{ $_ := set $base $key $value }}
{{- end }}
{{- end }}
{{- range $key := list "volumes" "volumeMounts" "imagePullSecrets" }}
{{- if and (hasKey $base $key) (empty (get $base $key)) }}{{ $_ := unset $base $key }}{{ end }}
{{- end }}
{{- end }}

{{/* The labels and annotations of a pod: {labels, annotations, values} */}}
{{- define "weir.podMetadata" -}}
{{- toYaml (dict "labels" (merge (deepCopy (.values.podLabels | default dict)) (fromYaml .labels)) "annotations" (merge (.annotations | default dict) (.values.podAnnotations | default dict))) }}
{{- end }}

{{/* The values for the pods of the reconciler and of the jobs. They tolerate what the brokers tolerate. Values from an
older chart have no `reconciler`. */}}
{{- define "weir.toolValues" -}}
{{- $values := dict "podSpec" (pick .Values.broker.podSpec "tolerations" | deepCopy) }}
{{- $_ := set $values "resources" (fromYaml "{requests: {cpu: 10m, memory: 32Mi}, limits: {cpu: 500m, memory: 512Mi}}") }}
{{- include "weir.merge" (list $values (deepCopy (.Values.reconciler | default dict))) }}
{{- toJson $values }}
{{- end }}

{{/* The metadata and the spec of a pod that runs `weir` commands in order and exits: the options of weir.pod, with
component, and account: a service account whose token they get. A sidecar would keep it from ending. */}}
{{- define "weir.jobPod" -}}
{{- $values := include "weir.toolValues" .root | fromJson }}{{ $_ := unset $values.podSpec "containers" }}
{{- $spec := dict "restartPolicy" "Never" }}
{{- with .account }}{{ $spec = merge $spec (dict "serviceAccountName" . "automountServiceAccountToken" true) }}{{ end }}
{{- $labels := printf "%s\napp.kubernetes.io/component: %s" (include "weir.labels" .root) .component -}}
metadata: {{- include "weir.podMetadata" (dict "labels" $labels "values" $values) | nindent 2 }}
spec: {{- include "weir.pod" (merge (dict "values" $values "spec" $spec) .) | nindent 2 }}
{{- end }}

{{/* A service account with a role: {root, suffix, rules, annotations} */}}
{{- define "weir.account" -}}
{{- $name := printf "%s%s" (include "weir.name" .root) .suffix }}
{{- range $kind := list "ServiceAccount" "Role" "RoleBinding" }}
---
apiVersion: {{ ternary "v1" "rbac.authorization.k8s.io/v1" (eq $kind "ServiceAccount") }}
kind: {{ $kind }}
metadata: {{- include "weir.metadata" (list $.root $.suffix) | nindent 2 }}
  {{- with $.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
{{- if eq $kind "ServiceAccount" }}
automountServiceAccountToken: false
{{- else if eq $kind "Role" }}
rules: {{- toYaml $.rules | nindent 2 }}
{{- else }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ $.root.Release.Namespace }}}]
{{- end }}
{{- end }}
{{- end }}

{{/* The rule with which the reconciler and the hooks change the StatefulSets, also one that the values no longer have. */}}
{{- define "weir.setsRule" -}}
{{- $name := include "weir.name" . -}}
{apiGroups: [apps], resources: [statefulsets], verbs: [get, patch], resourceNames: [{{ $name }}-broker, {{ $name }}-controller, {{ $name }}-node]}
{{- end }}

{{/* The arguments that describe the release. */}}
{{- define "weir.releaseArguments" -}}
{{- $words := list (include "weir.name" .) (printf "--controllers=%d" (int .Values.controller.replicas)) }}
{{- ternary (append $words "--combined") $words .Values.combined | toJson }}
{{- end }}
