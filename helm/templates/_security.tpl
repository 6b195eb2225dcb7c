{{/* TLS, authentication and ACLs. All of them require a node certificate. `--reuse-values` can supply values from an
older chart that lack the security defaults. The cluster could then have a certificate but enforce no ACLs. */}}

{{- define "weir.isSecured" -}}
{{- with (.Values.security).certificate }}
{{- if or .secret (.issuer).name }}
{{- if not (hasKey $.Values.security "authorizer") }}
{{- fail "the values come from an older chart without security settings: use --reset-then-reuse-values instead of --reuse-values" }}
{{- end }}true
{{- end }}
{{- end }}
{{- end }}

{{/* The step of securing a running cluster: empty, listeners, nodes or done. */}}
{{- define "weir.migration" -}}
{{- if include "weir.isSecured" . }}{{ .Values.security.migration | default "" }}{{ end }}
{{- end }}

{{/* Whether a secured cluster still serves clients without credentials. */}}
{{- define "weir.staysOpen" -}}
{{- if has (include "weir.migration" .) (list "listeners" "nodes") }}true{{ end }}
{{- end }}

{{- define "weir.nodesUseTls" -}}
{{- if ne (include "weir.migration" .) "listeners" }}{{ include "weir.isSecured" . }}{{ end }}
{{- end }}

{{/* open, secured, or the step of the migration. */}}
{{- define "weir.securityStage" -}}
{{- include "weir.migration" . | default (ternary "secured" "open" (eq (include "weir.isSecured" .) "true")) }}
{{- end }}

{{/* The same for the installed release. Empty if it is unknown. */}}
{{- define "weir.installedStage" -}}
{{- with lookup "v1" "ConfigMap" .Release.Namespace (include "weir.name" .) }}
{{- dig "metadata" "annotations" "weir/security" (ternary "secured" "open" (contains "CONTROLLER:SSL" (toString .data))) . }}
{{- end }}
{{- end }}

{{/* The issuer of the tokens of service accounts, if pods authenticate with them. */}}
{{- define "weir.issuer" -}}
{{- ((.Values.security).serviceAccounts).issuer | default "" }}
{{- end }}

{{/* Whether metrics and probes are served over TLS, with the nodes' certificate. */}}
{{- define "weir.hasHttps" -}}
{{- if eq "SSL" (upper (toString (get (.Values.settings | default dict) "weir.http.security.protocol"))) }}true{{ end }}
{{- end }}

{{/* The URL scheme of the schema registry and the AWS listener. */}}
{{- define "weir.apiScheme" -}}
{{- if include "weir.isSecured" . }}https{{ else }}http{{ end }}
{{- end }}

{{/* How clients connect: {root, from: internal or external} */}}
{{- define "weir.protocol" -}}
{{- $security := .root.Values.security | default dict }}
{{- $internal := $security.protocol | default (ternary "SASL_SSL" "PLAINTEXT" (eq (include "weir.isSecured" .root) "true")) }}
{{- if eq .from "external" }}{{ $security.externalProtocol | default $internal }}{{ else }}{{ $internal }}{{ end }}
{{- end }}

{{- define "weir.protocols" -}}
{{- $internal := include "weir.protocol" (dict "root" . "from" "internal") }}{{ $external := include "weir.protocol" (dict "root" . "from" "external") }}
{{- if include "weir.staysOpen" . }}INTERNAL:PLAINTEXT,EXTERNAL:PLAINTEXT,{{ else }}INTERNAL:{{ $internal }},EXTERNAL:{{ $external }},{{ end }}
{{- if and (include "weir.migration" .) .Values.external.type }}SECURE-EXTERNAL:{{ $external }},{{ end }}
{{- if include "weir.migration" . }}SECURE:{{ $internal }},NODES:SSL,QUORUM:SSL,CONTROLLER:PLAINTEXT
{{- else if include "weir.isSecured" . }}NODES:SSL,CONTROLLER:SSL
{{- else }}CONTROLLER:PLAINTEXT
{{- end }}
{{- end }}

{{/* The client listeners of a secured cluster that are not open, with their protocols. */}}
{{- define "weir.securedListeners" -}}
{{- range $from := compact (list "internal" (ternary "" "external" (empty .Values.external.type))) }}
{{- $protocol := include "weir.protocol" (dict "root" $ "from" $from) }}
{{- if not (include "weir.staysOpen" $) }}
{{ $from }}: {{ $protocol }}
{{- end }}
{{- if include "weir.migration" $ }}
{{ include "weir.secureListener" $from }}: {{ $protocol }}
{{- end }}
{{- end }}
{{- end }}

{{/* The listener that security.migration adds beside internal or external. */}}
{{- define "weir.secureListener" -}}
{{ get (dict "internal" "secure" "external" "secure-external") . }}
{{- end }}

{{/* The common name of the nodes' certificate, which is a super user. It is limited to 64 characters. */}}
{{- define "weir.nodeName" -}}
{{ .Values.security.certificate.commonName | default (printf "%s.%s" (include "weir.name" .) .Release.Namespace | trunc 64 | trimSuffix "." | trimSuffix "-") }}
{{- end }}

{{/* The bootstrap address for the reconciler, the jobs and for `kubectl exec`. In a secured cluster, it is the listener that
accepts the nodes' certificate. */}}
{{- define "weir.bootstrap" -}}
{{- if include "weir.nodesUseTls" . }}{{ include "weir.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}:9091
{{- else }}{{ include "weir.name" . }}:9092
{{- end }}
{{- end }}

{{/* The key store and truststore of a node. */}}
{{- define "weir.stores" -}}
ssl.keystore.type=PEM
{{- if and .Values.security.certificate.secret (not .Values.security.certificate.combined) }}
ssl.keystore.key=${secrets:/etc/weir:node.key}
ssl.keystore.certificate.chain=${secrets:/etc/weir:node.crt}
{{- else }}
ssl.keystore.location=/etc/weir/node.pem
{{- end }}
ssl.truststore.type=PEM
ssl.truststore.location=/etc/weir/authority.pem
{{- end }}

{{/* Security settings of a node: {root, set}. Certificate options in `settings` affect only clients, so that nodes can
still authenticate to each other. */}}
{{- define "weir.securityProperties" -}}
{{- $root := .root }}{{ $security := .root.Values.security }}{{ $isBroker := contains "broker" .set.roles }}
{{- /* The second rule finds a name after other attributes, unless an escaped comma could imitate it. */}}
{{- $rule := `RULE:^CN=([^,]*).*$/$1/,RULE:^[^\\\\]*?,CN=([^,]*).*$/$1/` -}}
{{ include "weir.stores" $root }}
ssl.principal.mapping.rules={{ $rule }}
{{- range compact (list (ternary "nodes" "" $isBroker) (ternary "controller" "quorum" (empty (include "weir.migration" $root)))) }}
listener.name.{{ . }}.ssl.client.auth=required
listener.name.{{ . }}.ssl.principal.mapping.rules={{ $rule }}
{{- end }}
{{- if $isBroker }}{{ include "weir.clientSecurity" $root }}{{ end }}
{{- if $security.authorizer }}
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:{{ include "weir.nodeName" $root }}{{ range $security.superUsers }};User:{{ . }}{{ end }}
{{- if include "weir.staysOpen" $root }};User:ANONYMOUS{{ end }}
{{- end }}
{{- end }}

{{/* How clients authenticate to a broker. */}}
{{- define "weir.clientSecurity" -}}
{{- $security := .Values.security }}
sasl.enabled.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256
{{- if include "weir.staysOpen" . }}
weir.services.anonymous.enable=true
weir.inter.broker.extra.listeners=INTERNAL,NODES
{{- end }}
{{- $usual := get (.Values.settings | default dict) "sasl.enabled.mechanisms" | default "SCRAM-SHA-512,SCRAM-SHA-256" }}
{{- range $name, $protocol := include "weir.securedListeners" . | fromYaml }}
{{- $isExternal := hasSuffix "external" $name }}{{ $hasTokens := and (include "weir.issuer" $) (not $isExternal) }}
{{- if and $isExternal $security.externalSecret }}
listener.name.{{ $name }}.ssl.keystore.key=
listener.name.{{ $name }}.ssl.keystore.location=/etc/weir/external.pem
{{- end }}
{{- if eq $protocol "SSL" }}
listener.name.{{ $name }}.ssl.client.auth=required
{{- else if and (eq $protocol "SASL_SSL") (or $security.iam $hasTokens) }}
{{- $added := ternary "AWS_MSK_IAM,OAUTHBEARER" "OAUTHBEARER" (eq $security.iam true) }}
listener.name.{{ $name }}.sasl.enabled.mechanisms={{ printf "%s,%s" $usual $added | nospace | splitList "," | uniq | join "," }}
{{- if $hasTokens }}
listener.name.{{ $name }}.sasl.oauthbearer.jwks.endpoint.url=https://kubernetes.default.svc/openid/v1/jwks
listener.name.{{ $name }}.sasl.oauthbearer.expected.issuer={{ include "weir.issuer" $ }}
listener.name.{{ $name }}.sasl.oauthbearer.expected.audience={{ $security.serviceAccounts.audience | default (include "weir.clusterId" $) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* Settings for commands, which authenticate with the nodes' certificate. */}}
{{- define "weir.clientProperties" -}}
security.protocol=SSL
{{- include "weir.providers" (dict "root" . "names" list) }}
{{ include "weir.stores" . }}
{{- end }}

{{/* The configuration providers that resolve values beginning with ${, if any are needed: {root, names: providers that
are always needed} */}}
{{- define "weir.providers" -}}
{{- $classes := dict "env" "EnvVar" "secrets" "Directory" }}{{ $names := .names }}
{{- $certificate := (.root.Values.security).certificate | default dict }}
{{- if or (include "weir.secretSettings" (dict "root" .root) | fromJson) (and $certificate.secret (not $certificate.combined)) }}
{{- $names = append $names "secrets" }}
{{- end }}
{{- if $names }}
config.providers={{ join "," $names }}
{{- end }}
{{- range $names }}
config.providers.{{ . }}.class=org.apache.kafka.common.config.provider.{{ get $classes . }}ConfigProvider
{{- end }}
{{- end }}

{{/* The volume with certificates, secrets and the files of the ConfigMap, if a pod needs it. It is mounted as a
directory, so that pods see renewed files. {root, isNode: with the secret settings, readsFiles: with the ConfigMap even
without TLS, precedesRelease: the objects of the release may not exist yet} */}}
{{- define "weir.settingsVolume" -}}
{{- $name := include "weir.name" .root }}{{ $isSecured := include "weir.isSecured" .root }}
{{- $secrets := ternary (include "weir.secretSettings" . | fromJson) dict (eq .isNode true) }}
{{- if or $isSecured $secrets .readsFiles -}}
name: settings
projected:
  sources:
    {{- if and (or $isSecured .readsFiles) (not .precedesRelease) }}
    - configMap: {name: {{ $name }}}
    {{- end }}
    {{- if $isSecured }}{{ $certificate := .root.Values.security.certificate }}
    - secret:
        name: {{ $certificate.secret | default (printf "%s-certificate" $name) }}
        items:
          - {key: ca.crt, path: authority.pem}
          {{- if or $certificate.combined (not $certificate.secret) }}
          - {key: tls-combined.pem, path: node.pem}
          {{- else }}
          - {key: tls.key, path: node.key}
          - {key: tls.crt, path: node.crt}
          {{- end }}
        {{- if and .precedesRelease (not $certificate.secret) }}
        optional: true
        {{- end }}
    {{- with and .isNode .root.Values.security.externalSecret }}
    - secret: {name: {{ . }}, items: [{key: tls-combined.pem, path: external.pem}]}
    {{- end }}
    {{- end }}
    {{- range $setting, $from := $secrets }}
    - secret: {name: {{ $from.secret }}, items: [{key: {{ $from.key | quote }}, path: secrets/{{ $setting }}}]}
    {{- end }}
{{- end }}
{{- end }}
