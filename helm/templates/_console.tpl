{{/* The web console shares the port of the metrics, which all pods can reach. It therefore answers only on loopback
(`kubectl port-forward`) unless the values say otherwise. Values from an older chart have no `console`. */}}
{{- define "weir.consoleAccess" -}}
{{ (.Values.console).access | default "port-forward" }}
{{- end }}

{{- define "weir.consoleProperties" -}}
{{- $access := include "weir.consoleAccess" . }}
{{- if eq $access "disabled" -}}
weir.console.enable=false
{{- else if eq $access "port-forward" -}}
weir.console.remote.access=none
{{- else if not (include "weir.isSecured" .) }}
{{- fail "console.access=service needs TLS and authentication: set security.certificate.secret or security.certificate.issuer.name" }}
{{- else -}}
weir.console.tls.enable=true
{{- if not (include "weir.hasHttps" .) }}
listener.name.http.ssl.client.auth=requested
{{- end }}
{{- end }}
{{- end }}
