{{- /* One loop scales the brokers, grows their volumes, creates the pair and applies the objects. Its pod is ready when the
wanted state is reached. It restarts with each change of the values, so that it never reports an older state. */}}
{{- $name := include "weir.name" . }}{{ $values := include "weir.toolValues" . | fromJson }}
{{- $objects := include "weir.objects" . }}
{{- $rules := list (include "weir.setsRule" . | fromYaml) }}
{{- with include "weir.objectSecrets" . | fromJsonArray }}
{{- $rules = append $rules (dict "apiGroups" (list "") "resources" (list "secrets") "verbs" (list "get") "resourceNames" .) }}
{{- end }}
{{- if .Values.combined }}{{ $pods := list }}
{{- $last := last (include "weir.sets" . | fromYamlArray) }}
{{- range include "weir.possibleIds" (dict "name" "broker" "first" (include "weir.firstBroker" .) "limit" $last.limit) | fromJsonArray }}
{{- $pods = append $pods (printf "%s-broker-%d" $name (int .)) }}
{{- end }}
{{- $rules = append $rules (dict "apiGroups" (list "") "resources" (list "pods") "verbs" (list "get" "delete") "resourceNames" $pods) }}
{{- end }}
{{- include "weir.account" (dict "root" . "suffix" "-reconciler" "rules" $rules) }}
{{- with $objects }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "weir.metadata" (list $ "-objects") | nindent 2 }}
data:
  values.json: | {{- . | nindent 4 }}
{{- end }}
{{- if include "weir.hasStandbySettings" . }}{{ $settings := dict }}
{{- range $setting, $value := .Values.standby.settings }}{{ $_ := set $settings $setting (include "weir.value" $value) }}{{ end }}
---
# The settings of a mirror can include its password.
apiVersion: v1
kind: Secret
metadata: {{- include "weir.metadata" (list . "-standby-settings") | nindent 2 }}
data:
  settings.json: {{ toJson $settings | b64enc | quote }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata: {{- include "weir.metadata" (list . "-reconciler") | nindent 2 }}
    app.kubernetes.io/component: reconciler
spec:
  replicas: {{ ternary 0 1 (eq .Values.offline true) }}
  strategy: {type: Recreate}
  progressDeadlineSeconds: {{ int $values.deadlineSeconds | default 1800 }}
  selector:
    matchLabels: {{- include "weir.reconcilerSelector" . | nindent 6 }}
  template:
    {{- $hash := dict "weir/values" (printf "%s %s" .Chart.Version (toJson .Values) | sha256sum) }}
    metadata: {{- include "weir.podMetadata" (dict "labels" (include "weir.reconcilerSelector" .) "annotations" $hash "values" $values) | nindent 6 }}
    {{- $pod := dict "root" . "values" $values "spec" (include "weir.reconcilerSpec" . | fromYaml) }}
    spec: {{- include "weir.pod" (set $pod "steps" (list (include "weir.reconcilerContainer" . | fromYaml))) | nindent 6 }}

{{- /* Another name keeps the pod out of the Services and disruption budgets of the nodes. */}}
{{- define "weir.reconcilerSelector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}-reconciler
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "weir.hasStandbySettings" -}}
{{- if and (.Values.standby).secret (.Values.standby).settings }}true{{ end }}
{{- end }}

{{- define "weir.reconcilerSpec" -}}
serviceAccountName: {{ include "weir.name" . }}-reconciler
automountServiceAccountToken: true
volumes:
  - {name: status, emptyDir: {}}
  {{- if include "weir.objects" . }}
  - {name: objects, configMap: {name: {{ include "weir.name" . }}-objects}}
  {{- end }}
  {{- with (.Values.standby).secret }}
  # The Secret may be deleted once the pair exists.
  - {name: link, secret: {secretName: {{ . | quote }}, optional: true}}
  {{- end }}
  {{- if include "weir.hasStandbySettings" . }}
  - {name: standby, secret: {secretName: {{ include "weir.name" . }}-standby-settings}}
  {{- end }}
{{- end }}

{{- define "weir.reconcilerContainer" -}}
{{- $broker := .Values.broker }}{{ $standby := .Values.standby | default dict -}}
args:
  - cluster
  - reconcile
  {{- range include "weir.releaseArguments" . | fromJsonArray }}
  - {{ . | quote }}
  {{- end }}
  - --min={{ int $broker.replicas }}
  - --max={{ include "weir.brokersMax" . }}
  - --interval={{ int ($broker.autoscaling).intervalSeconds | default 30 }}s
  {{- with int $broker.canaries }}
  - --canaries={{ . }}
  {{- end }}
  {{- with $broker.volume.growTo }}
  - --volume-bytes={{ max (include "weir.bytes" . | int64) (include "weir.bytes" $broker.volume.size | int64) }}
  {{- end }}
  {{- if include "weir.objects" . }}
  - --file=/etc/weir-objects/values.json
  {{- end }}
  {{- if (.Values.reconciler).adopt }}
  - --adopt
  {{- end }}
  {{- if (.Values.reconciler).removeDenials }}
  - --remove-denials
  {{- end }}
  {{- if $standby.secret }}
  - --standby={{ $standby.mirror | default "dr" }}
  - --primary-config=/etc/weir-link/primary.properties
  {{- if $standby.linkBack }}
  - --standby-config=/etc/weir-link/standby.properties
  {{- end }}
  {{- if include "weir.hasStandbySettings" . }}
  - --standby-settings=/etc/weir-standby/settings.json
  {{- end }}
  {{- end }}
# The events of the pod show the output of this command, which says why the state is not reached.
readinessProbe:
  exec: {command: [weir, cluster, reconcile, {{ include "weir.name" . | quote }}, --status]}
  periodSeconds: 5
  timeoutSeconds: 5
volumeMounts:
  - {name: status, mountPath: /tmp}
  {{- if include "weir.objects" . }}
  - {name: objects, mountPath: /etc/weir-objects, readOnly: true}
  {{- end }}
  {{- if $standby.secret }}
  - {name: link, mountPath: /etc/weir-link, readOnly: true}
  {{- end }}
  {{- if include "weir.hasStandbySettings" . }}
  - {name: standby, mountPath: /etc/weir-standby, readOnly: true}
  {{- end }}
{{- end }}
