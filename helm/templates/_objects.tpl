{{/* The file for `weir apply`, as JSON. It is empty if the values declare no section. */}}
{{- define "weir.objects" -}}
{{- $file := deepCopy (.Values.apply | default dict) }}
{{- range $name, $from := (.Values.security).users }}
{{- include "weir.merge" (list $file (dict "users" (dict $name (dict "password" $from)))) }}
{{- end }}
{{- with (.Values.deliveries).definitions }}{{ include "weir.merge" (list $file (dict "deliveries" (deepCopy .))) }}{{ end }}
{{- range $name, $delivery := $file.deliveries }}{{ range $setting, $_ := ($delivery).settings }}
{{- if hasPrefix "secret." $setting }}{{ fail (printf "%s of the delivery %s would be exposed in a ConfigMap: refer to it in its secrets" $setting $name) }}{{ end }}
{{- end }}{{ end }}
{{- if $file }}{{ toPrettyJson (set $file "name" (printf "chart/%s" (include "weir.clusterId" .))) }}{{ end }}
{{- end }}

{{/* The names of the Secrets that the file refers to, as JSON. */}}
{{- define "weir.objectSecrets" -}}
{{- $file := include "weir.objects" . | default "{}" | fromJson }}{{ $names := list }}
{{- range $file.users }}{{ $names = append $names (dig "password" "secret" "" (. | default dict)) }}{{ end }}
{{- range $file.deliveries }}{{ range .secrets }}{{ $names = append $names (get . "secret") }}{{ end }}{{ end }}
{{- compact $names | uniq | sortAlpha | toJson }}
{{- end }}
