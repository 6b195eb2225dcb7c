{{- include "weir.checks" . -}}
# One configuration file for each node.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "weir.name" . }}
  labels: {{- include "weir.labels" . | nindent 4 }}
  annotations:
    weir/cluster-id: {{ include "weir.clusterId" . | quote }}
data:
{{- if include "weir.isSecured" . }}
  client.properties: |
    {{- include "weir.clientProperties" . | nindent 4 }}
{{- end }}
{{- range $set := include "weir.sets" . | fromYamlArray }}
{{- range $ordinal := until (int $set.limit) }}
{{- $id := add $set.first $ordinal }}
  {{ $id }}.properties: |
    {{- include "weir.properties" (dict "root" $ "set" $set "id" $id) | nindent 4 }}
{{- end }}
{{- end }}
