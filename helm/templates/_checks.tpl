{{/* Rejects values that conflict with each other or with the installed release, before anything changes. Each message
names the value and the fix. */}}
{{- define "weir.checks" -}}
{{- $controllers := int .Values.controller.replicas }}{{ $brokers := int .Values.broker.replicas }}
{{- if eq (mod $controllers 2) 0 }}
{{- fail (printf "controller.replicas is %d: an even number tolerates no more failures than %d; use %d or %d" $controllers (sub $controllers 1) (sub $controllers 1) (add $controllers 1)) }}
{{- end }}
{{- if and .Values.combined (lt $brokers $controllers) }}
{{- fail (printf "broker.replicas is %d, but with combined=true all %d controllers are brokers: use %d or more, or fewer controllers" $brokers $controllers $controllers) }}
{{- end }}
{{- with .Values.broker.autoscaling }}
{{- if and .enabled (lt (int .maxReplicas) $brokers) }}
{{- fail (printf "broker.autoscaling.maxReplicas is %d, but broker.replicas, the minimum, is %d: raise maxReplicas" (int .maxReplicas) $brokers) }}
{{- end }}
{{- end }}
{{- with .Values.broker.volume }}
{{- if and .autoscaling.enabled (gt (int64 (include "weir.bytes" .size)) (int64 (include "weir.bytes" .autoscaling.maxSize))) }}
{{- fail (printf "broker.volume.size is %s, but broker.volume.autoscaling.maxSize is %s: raise maxSize" .size .autoscaling.maxSize) }}
{{- end }}
{{- end }}
{{- with .Values.security }}{{ include "weir.checkSecurity" $ }}{{ end }}
{{- include "weir.checkStore" . }}
{{- include "weir.checkRegistry" . }}
{{- include "weir.checkAws" . }}
{{- include "weir.checkDeliveries" . }}
{{- if and (include "weir.hasHttps" .) (not (include "weir.isSecured" .)) }}
{{- fail "settings.weir.http.security.protocol is SSL, but the nodes have no certificate: set security.certificate.secret or security.certificate.issuer.name" }}
{{- end }}
{{- $name := include "weir.name" . }}
{{- $other := ternary "controller" "node" .Values.combined }}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace (printf "%s-%s" $name $other) }}
{{- fail (printf "combined cannot change after the installation: set combined=%t" (not .Values.combined)) }}
{{- end }}
{{- $id := include "weir.clusterId" . }}
{{- with lookup "v1" "ConfigMap" .Release.Namespace $name }}
{{- $installed := get (.metadata.annotations | default dict) "weir/cluster-id" | default $id }}
{{- if ne $installed $id }}
{{- fail (printf "clusterId cannot change after the installation: the volumes belong to %q, so set clusterId=%s" $installed $installed) }}
{{- end }}
{{- end }}
{{- range include "weir.sets" . | fromYamlArray }}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace (printf "%s-%s" $name .name) }}
{{- include "weir.checkSet" (dict "root" $ "installed" . "values" (ternary "broker" "controller" (hasSuffix "broker" .metadata.name | or $.Values.combined))) }}
{{- end }}
{{- end }}
{{- end }}

{{- define "weir.checkSecurity" -}}
{{- $security := .Values.security }}{{ $certificate := $security.certificate }}
{{- if not (include "weir.isSecured" .) }}
{{- range list "protocol" "externalProtocol" "externalSecret" "superUsers" "users" "secretSettings" }}
{{- if not (has (get $security .) (list "" "PLAINTEXT" list dict)) }}
{{- fail (printf "security.%s needs a certificate for authentication between nodes: set security.certificate.secret or security.certificate.issuer.name" .) }}
{{- end }}
{{- end }}
{{- else }}
{{- if and $certificate.secret $certificate.issuer.name }}
{{- fail (printf "security.certificate.secret is %s, but security.certificate.issuer.name is also set: set only one of them" $certificate.secret) }}
{{- end }}
{{- if and $security.superUsers (not $security.authorizer) }}
{{- fail "security.superUsers has no effect without the authorizer: set security.authorizer=true" }}
{{- end }}
{{- if and $security.users (include "weir.changesNodes" .) }}
{{- fail "security.users cannot be created until all nodes use TLS: omit them from this upgrade and add them in the next one" }}
{{- end }}
{{- include "weir.checkExternal" . }}
{{- include "weir.checkSecuritySettings" . }}
{{- end }}
{{- end }}

{{/* Checks external access to a secured cluster. */}}
{{- define "weir.checkExternal" -}}
{{- $security := .Values.security }}{{ $external := .Values.external }}{{ $protocol := include "weir.protocol" (dict "root" . "from" "external") }}
{{- if not $external.type }}
{{- if or $security.externalProtocol $security.externalSecret }}
{{- fail "security.externalProtocol and security.externalSecret require external access: set external.type" }}
{{- end }}
{{- else }}
{{- if eq (int $external.port) 9091 }}
{{- fail "external.port is 9091, which is reserved for connections between nodes: use another port" }}
{{- end }}
{{- if and $security.externalSecret (not (hasSuffix "SSL" $protocol)) }}
{{- fail (printf "security.externalSecret requires TLS, but external clients use %s: set security.externalProtocol=SASL_SSL" $protocol) }}
{{- end }}
{{- $isNamed := or $external.host $security.certificate.hosts $security.externalSecret $security.certificate.secret }}
{{- if and (hasSuffix "SSL" $protocol) (not $isNamed) }}
{{- fail "the certificate would not include the addresses that external clients connect to: set external.host, or the addresses in security.certificate.hosts" }}
{{- end }}
{{- end }}
{{- end }}

{{/* In a secured cluster, rejects `settings` that would lock out the nodes or expose secrets. */}}
{{- define "weir.checkSecuritySettings" -}}
{{- $secrets := .Values.security.secretSettings }}
{{- range $name, $value := .Values.settings }}
{{- if eq $name "super.users" }}
{{- fail "settings.super.users would remove the nodes from the super users: list users in security.superUsers" }}
{{- end }}
{{- if regexMatch "(password|passphrase|secret|secret\\.key|keystore\\.key|jaas\\.config|http\\.token|user\\.info)$" $name }}
{{- fail (printf "settings.%s would be exposed in a ConfigMap: store it in a Secret and refer to it in security.secretSettings" $name) }}
{{- end }}
{{- if regexMatch "^ssl\\.(keystore|truststore)\\." $name }}
{{- fail (printf "settings.%s would replace the nodes' certificate: use security.certificate instead" $name) }}
{{- end }}
{{- if and (hasSuffix "sasl.enabled.mechanisms" $name) (has "PLAIN" (splitList "," (nospace (toString $value)))) (not (regexMatch "jaas" (keys $secrets | join ","))) }}
{{- fail (printf "settings.%s includes PLAIN, which needs a Secret with its users: set sasl.jaas.config in security.secretSettings" $name) }}
{{- end }}
{{- end }}
{{- end }}

{{/* Checks the values against an installed StatefulSet: {root, installed: the StatefulSet, values: its values key} */}}
{{- define "weir.checkSet" -}}
{{- $old := (index .installed.spec.volumeClaimTemplates 0).spec.resources.requests.storage }}
{{- $volume := (get .root.Values .values).volume }}
{{- $oldBytes := int64 (include "weir.bytes" $old) }}{{ $newBytes := int64 (include "weir.bytes" $volume.size) }}
{{- if lt $newBytes $oldBytes }}
{{- fail (printf "%s.volume.size is %s, but the existing volumes have %s: volumes cannot shrink, so set %s or more" .values $volume.size $old $old) }}
{{- end }}
{{- if and (gt $newBytes $oldBytes) (not (dig "autoscaling" "enabled" false $volume)) }}
{{- fail (printf "%s.volume.size is %s, but the existing volumes have %s: only brokers with volume.autoscaling.enabled=true expand their volumes; otherwise set %s and resize the claims with kubectl" .values $volume.size $old $old) }}
{{- end }}
{{- if and (not (hasSuffix "-broker" .installed.metadata.name)) (ne (int .installed.spec.replicas) (int .root.Values.controller.replicas)) }}
{{- fail (printf "controller.replicas cannot change after the installation: set controller.replicas=%d" (int .installed.spec.replicas)) }}
{{- end }}
{{- end }}

{{/* Rejects an upgrade that would stop a second pod of a set: {root, name, first, count}. With the policy Parallel,
Kubernetes replaces pods from the highest ordinal down and ignores lower ones that are not ready. */}}
{{- define "weir.checkPodsReady" -}}
{{- $down := "" }}
{{- range $index := until (int .count) }}
{{- $pod := printf "%s-%d" $.name (add $.first $index) }}
{{- $isReady := false }}
{{- range dig "status" "conditions" list (lookup "v1" "Pod" $.root.Release.Namespace $pod) }}
{{- if and (eq .type "Ready") (eq .status "True") }}{{ $isReady = true }}{{ end }}
{{- end }}
{{- if not $isReady }}{{ $down = $pod }}
{{- else if $down }}
{{- fail (printf "pod %s is not ready, and an upgrade could also stop %s: wait for the pod, or set upgradeWhileDegraded=true" $down $pod) }}
{{- end }}
{{- end }}
{{- end }}
