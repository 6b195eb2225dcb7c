{{/* A pod that runs `weir` commands in order and exits: {root, commands: argument lists, files: files from Secrets,
keyed by their path in /etc/weir, usesStore: whether the commands get the credentials of the object store,
variables: for each command, its environment variables from Secrets, account: a service account whose token they get,
link: a Secret that the last command gets in /etc/weir-link}. */}}
{{- define "weir.commands" -}}
{{- $root := .root }}{{ $last := last .commands -}}
restartPolicy: {{ .restartPolicy | default "Never" }}
{{- with .account }}
serviceAccountName: {{ . }}
{{- end }}
automountServiceAccountToken: {{ not (empty .account) }}
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
{{- with .root.Values.image.pullSecrets }}
imagePullSecrets:
{{- range . }}
  - name: {{ . }}
{{- end }}
{{- end }}
{{- with initial .commands }}
initContainers:
{{- range $index, $words := . }}
  - {{- include "weir.command" (dict "root" $root "name" (printf "step-%d" (add1 $index)) "words" $words "usesStore" $.usesStore "variables" (and $.variables (index $.variables $index))) | nindent 4 }}
{{- end }}
{{- end }}
containers:
  - {{- include "weir.command" (dict "root" $root "name" "weir" "words" $last "link" .link "usesStore" .usesStore "variables" (and .variables (last .variables))) | nindent 4 }}
{{- $storeVolume := and .usesStore (include "weir.storeVolume" $root) }}
{{- if or (include "weir.isSecured" $root) $storeVolume .link }}
volumes:
{{- end }}
{{- with .link }}
  - {name: link, secret: {secretName: {{ . | quote }}}}
{{- end }}
{{- if include "weir.isSecured" $root }}
  - {{- include "weir.settingsVolume" (dict "root" $root "isCommand" true "files" .files) | nindent 4 }}
{{- end }}
{{- with $storeVolume }}{{ . }}{{ end }}
{{- end }}

{{- define "weir.command" -}}
name: {{ .name }}
image: {{ include "weir.image" .root | quote }}
imagePullPolicy: {{ .root.Values.image.pullPolicy }}
args: {{ toJson .words }}
env:
  - {name: WEIR_BOOTSTRAP, value: "{{ include "weir.bootstrap" .root }}"}
{{- if include "weir.isSecured" .root }}
  - {name: WEIR_COMMAND_CONFIG, value: /etc/weir/client.properties}
{{- end }}
{{- range $variable, $from := .variables }}
  - {name: {{ $variable }}, valueFrom: {secretKeyRef: {name: {{ $from.secret | quote }}, key: {{ $from.key | quote }}}}}
{{- end }}
  # The node settings refer to these variables.
  - {name: RACK, value: ""}
  - {name: MACHINE, value: 127.0.0.1}
{{- if .usesStore }}{{ include "weir.storeEnvironment" .root }}{{ end }}
{{- $storeMount := and .usesStore (include "weir.storeMount" .root) }}
{{- if or (include "weir.isSecured" .root) $storeMount .link }}
volumeMounts:
{{- end }}
{{- if .link }}
  - {name: link, mountPath: /etc/weir-link, readOnly: true}
{{- end }}
{{- if include "weir.isSecured" .root }}
  - {name: settings, mountPath: /etc/weir, readOnly: true}
{{- end }}
{{- with $storeMount }}{{ . }}{{ end }}
resources: {requests: {cpu: 10m, memory: 32Mi}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
