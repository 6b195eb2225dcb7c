{{/* Node settings whose values are secret. */}}

{{/* Whether a setting has the type password, with or without the prefix of a listener: (list ROOT NAME) */}}
{{- define "weir.isSecret" -}}
{{- $name := last . }}
{{- range (first .).Files.Lines "files/secret-settings.txt" | compact }}
{{- if regexMatch (printf "^(listener\\.name\\.(internal|external)\\.([a-z0-9-]+\\.)?)?%s$" (regexQuoteMeta .)) $name }}true{{ end }}
{{- end }}
{{- end }}

{{/* The secrets among `settings`, as JSON. The chart stores them in a Secret. Certificates are public. */}}
{{- define "weir.movedSettings" -}}
{{- $moved := dict }}
{{- range $name, $value := .Values.settings }}
{{- if and (not (contains "certificate" $name)) (include "weir.isSecret" (list $ $name)) }}{{ $_ := set $moved $name (toString $value) }}{{ end }}
{{- end }}
{{- toJson $moved }}
{{- end }}

{{/* The Secret and the key of each secret setting, as JSON: {root, precedesRelease} */}}
{{- define "weir.secretSettings" -}}
{{- $all := deepCopy ((.root.Values.security).secretSettings | default dict) }}
{{- range $name, $_ := ternary dict (include "weir.movedSettings" .root | fromJson) (eq .precedesRelease true) }}
{{- $_ := set $all $name (dict "secret" (printf "%s-settings" (include "weir.name" $.root)) "key" $name) }}
{{- end }}
{{- toJson $all }}
{{- end }}

{{/* Their lines in server.properties. */}}
{{- define "weir.secretProperties" -}}
{{- $all := include "weir.secretSettings" . | fromJson }}
{{- range $name, $_ := $all }}{{ $value := printf "${secrets:/etc/weir/secrets:%s}" $name }}
{{- include "weir.clientProperty" (list $.root $name $value) }}
{{- $ofPlain := printf "%splain.sasl.jaas.config" (trimSuffix "sasl.jaas.config" $name) }}
{{- if and (regexMatch "^(listener\\.name\\.[a-z]+\\.)?sasl\\.jaas\\.config$" $name) (not (hasKey $all $ofPlain)) }}
{{- include "weir.clientProperty" (list $.root $ofPlain $value) }}
{{- end }}
{{- end }}
{{- end }}
