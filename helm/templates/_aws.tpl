{{/* The AWS listener, which every broker serves. Values from an older chart have no `aws`. */}}
{{- define "weir.hasAws" -}}
{{- if (.Values.aws).enabled }}true{{ end }}
{{- end }}

{{- define "weir.awsProperties" -}}
{{- if include "weir.hasAws" . }}
{{- $name := include "weir.name" . }}{{ $service := printf "%s.%s" $name .Release.Namespace }}
weir.aws.address=0.0.0.0:4567
weir.aws.cluster.name={{ .Values.aws.clusterName | default $name }}
{{- if include "weir.isSecured" . }}
weir.aws.security.protocol=SSL
{{- end }}
{{- if or (not (include "weir.isSecured" .)) (include "weir.staysOpen" .) }}
weir.aws.anonymous.remote.enable=true
weir.aws.hosts={{ $name }},{{ $service }},{{ $service }}.svc,{{ $service }}.svc.{{ .Values.clusterDomain }}{{ range .Values.aws.hosts }},{{ . }}{{ end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "weir.checkAws" -}}
{{- if not (include "weir.hasAws" .) }}
{{- range list "allowedFrom" "clusterName" "hosts" }}
{{- if get ($.Values.aws | default dict) . }}
{{- fail (printf "aws.%s has no effect without the AWS listener: set aws.enabled=true" .) }}
{{- end }}
{{- end }}
{{- else if and .Values.external.type (eq (int .Values.external.port) 4567) }}
{{- fail "external.port is 4567, which the AWS listener uses: use another port" }}
{{- else if and .Values.aws.hosts (include "weir.isSecured" .) (not (include "weir.staysOpen" .)) }}
{{- fail "aws.hosts has no effect in a secured cluster: move the names to the certificate, for example with security.certificate.hosts" }}
{{- end }}
{{- if and (.Values.security).iam (not (and (include "weir.isSecured" .) (contains "SASL_SSL" (include "weir.securedListeners" .)))) }}
{{- fail "security.iam requires TLS and SASL: set security.certificate, and use SASL_SSL as security.protocol or security.externalProtocol" }}
{{- end }}
{{- end }}
