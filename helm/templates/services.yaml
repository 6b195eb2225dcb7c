# The bootstrap Service for clients. It selects any ready broker.
apiVersion: v1
kind: Service
metadata: {{- include "weir.metadata" (list . "") | nindent 2 }}
spec:
  selector: {{- include "weir.selector" . | nindent 4 }}
    weir/broker: "true"
  ports:
    - {name: internal, port: 9092, targetPort: internal}
    {{- if include "weir.isSecured" . }}
    - {name: nodes, port: 9091, targetPort: nodes}
    {{- end }}
    {{- if include "weir.migration" . }}
    - {name: secure, port: 9095, targetPort: secure}
    {{- end }}
    {{- if eq (include "weir.consoleAccess" .) "service" }}
    - {name: console, port: 9644, targetPort: http, appProtocol: https}
    {{- end }}
    {{- if include "weir.hasRegistry" . }}
    - {name: registry, port: 8081, targetPort: registry, appProtocol: {{ include "weir.apiScheme" . }}}
    {{- end }}
    {{- if include "weir.hasAws" . }}
    # No appProtocol, because clients use both HTTP/1.1 and HTTP/2.
    - {name: aws, port: 4567, targetPort: aws}
    {{- end }}
---
# Gives every node a DNS name. This includes nodes that are not ready, because they need the name to become ready.
apiVersion: v1
kind: Service
metadata: {{- include "weir.metadata" (list . "-nodes") | nindent 2 }}
    weir/nodes: "true"
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "weir.selector" . | nindent 4 }}
  ports:
    - {name: internal, port: 9092}
    {{- if include "weir.isSecured" . }}
    - {name: nodes, port: 9091}
    {{- end }}
    {{- if include "weir.migration" . }}
    - {name: secure, port: 9095}
    - {name: quorum, port: 9090}
    {{- end }}
    - {name: controller, port: 9093}
    - {name: http, port: 9644, targetPort: http}
{{- $external := .Values.external }}
{{- if $external.type }}
{{- range $set := include "weir.sets" . | fromYamlArray }}
{{- range $ordinal := until (ternary (int $set.limit) 0 (contains "broker" $set.roles)) }}{{ $id := add $set.first $ordinal }}
---
# Exposes one broker to external clients.
apiVersion: v1
kind: Service
metadata: {{- include "weir.metadata" (list $ (printf "-external-%d" $id)) | nindent 2 }}
  {{- /* Argo CD removes it only after the reconciler has drained its broker. */}}
  {{- $annotations := merge (deepCopy $external.annotations) (dict "argocd.argoproj.io/sync-options" "PruneLast=true") }}
  annotations: {{- toYaml $annotations | replace "{id}" (toString $id) | nindent 4 }}
spec:
  publishNotReadyAddresses: true
  selector: {{- include "weir.podLabels" (dict "root" $ "set" $set) | nindent 4 }}
    apps.kubernetes.io/pod-index: {{ $id | quote }}
  {{- $port := include "weir.externalPort" (dict "root" $ "id" $id) }}
  {{- include "weir.externalPorts" (dict "root" $ "port" $port "nodePort" (add (int $external.firstNodePort) $id)) | nindent 2 }}
{{- end }}
{{- end }}
{{- if ($external.bootstrap).enabled }}
---
# The bootstrap Service for external clients. It selects any ready broker.
apiVersion: v1
kind: Service
metadata: {{- include "weir.metadata" (list . "-external") | nindent 2 }}
  annotations: {{- toYaml ($external.bootstrap.annotations | default dict) | nindent 4 }}
spec:
  selector: {{- include "weir.selector" . | nindent 4 }}
    weir/broker: "true"
  {{- include "weir.externalPorts" (dict "root" $ "port" (int $external.port) "nodePort" (int $external.bootstrap.nodePort)) | nindent 2 }}
{{- end }}
{{- end }}

{{- define "weir.externalPorts" -}}
{{- $external := .root.Values.external -}}
type: {{ $external.type }}
{{- with and (eq $external.type "LoadBalancer") $external.sourceRanges }}
loadBalancerSourceRanges: {{- toYaml . | nindent 2 }}
{{- end }}
ports:
  {{- range include "weir.externalListeners" .root | fromYamlArray }}
  - name: {{ lower .name }}
    port: {{ add $.port (int .offset) }}
    targetPort: {{ lower .name }}
    {{- if and (eq $external.type "NodePort") $.nodePort }}
    nodePort: {{ add $.nodePort (int .offset) }}
    {{- end }}
  {{- end }}
{{- end }}
