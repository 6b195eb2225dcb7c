{{- $name := include "weir.name" . }}
{{- with .Values.monitoring }}
{{- if .serviceMonitor }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "weir.metadata" (list $ "") | nindent 2 }}
    {{- with .labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "weir.selector" $ | nindent 6 }}
      weir/nodes: "true"
  endpoints:
    - port: http
      interval: {{ .interval }}
      {{- if include "weir.hasHttps" $ }}
      scheme: https
      tlsConfig:
        ca: {secret: {name: {{ $.Values.security.certificate.secret | default (printf "%s-certificate" $name) }}, key: ca.crt}}
        serverName: {{ $name }}.{{ $.Release.Namespace }}.svc.{{ $.Values.clusterDomain }}
      {{- end }}
      {{- with get (($.Values.security).secretSettings | default dict) "weir.http.token" }}
      authorization: {credentials: {name: {{ .secret }}, key: {{ .key | quote }}}}
      {{- end }}
{{- end }}
{{- if .alerts }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "weir.metadata" (list $ "") | nindent 2 }}
    {{- with .labels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  {{- $job := printf "job=%q,namespace=%q" (printf "%s-nodes" $name) $.Release.Namespace }}
  {{- regexReplaceAll "(?m)^#.*\n" ($.Files.Get "files/alerts.yaml") "" | replace "job=\"weir\"" $job | nindent 2 }}
{{- end }}
{{- if .dashboards }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "weir.metadata" (list $ "-dashboards") | nindent 2 }}
    grafana_dashboard: "1"
data: {{- ($.Files.Glob "files/dashboards/*.json").AsConfig | nindent 2 }}
{{- end }}
{{- end }}
