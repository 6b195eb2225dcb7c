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
{{- if and .growTo (or (not .autoscaling.enabled) (gt (int64 (include "weir.bytes" .growTo)) (int64 (include "weir.bytes" .autoscaling.maxSize)))) }}
{{- fail (printf "broker.volume.growTo is %s: it needs broker.volume.autoscaling.enabled=true, and a maxSize that is not smaller" .growTo) }}
{{- end }}
{{- end }}
{{- $copied := list "topology.kubernetes.io/zone" "topology.kubernetes.io/region" }}
{{- if not (or (has .Values.rackLabel $copied) (hasKey .Values.broker.podLabels .Values.rackLabel) .Values.rackLabelIsOnPods) }}
{{- fail (printf "rackLabel is %s, but Kubernetes gives pods only the labels %s of their node: use one of them, or set rackLabelIsOnPods=true if a webhook copies yours" .Values.rackLabel (join " and " $copied)) }}
{{- end }}
{{- include "weir.checkAddresses" . }}
{{- include "weir.checkStage" . }}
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
{{- range $name, $_ := $security.secretSettings }}
{{- if not (include "weir.isSecret" (list $ $name)) }}
{{- fail (printf "security.secretSettings.%s is not a secret setting: correct its name, or move it to settings" $name) }}
{{- else if and (include "weir.isSecured" $) (regexMatch "^ssl\\.(keystore|truststore)\\." $name) }}
{{- fail (printf "security.secretSettings.%s would replace the nodes' certificate: use security.certificate instead" $name) }}
{{- end }}
{{- end }}
{{- if include "weir.issuer" . }}
{{- if or (ne (include "weir.protocol" (dict "root" . "from" "internal")) "SASL_SSL") (not $security.authorizer) (eq (toString (get .Values.settings "allow.everyone.if.no.acl.found")) "true") }}
{{- fail "security.serviceAccounts admits every pod, so it needs TLS and ACLs: set security.certificate, use the protocol SASL_SSL and the authorizer, and remove allow.everyone.if.no.acl.found" }}
{{- end }}
{{- range $name, $value := .Values.settings }}
{{- $omitsTokens := and (eq $name "listener.name.internal.sasl.enabled.mechanisms") (not (contains "OAUTHBEARER" (toString $value))) }}
{{- if or $omitsTokens (regexMatch "^(authorizer\\.class\\.name|(listener\\.name\\.internal\\.(oauthbearer\\.)?)?sasl\\.oauthbearer\\.(jwks\\.endpoint\\.url|expected\\..*))$" $name) }}
{{- fail (printf "settings.%s conflicts with security.serviceAccounts: remove it; another identity provider needs the prefix listener.name.external." $name) }}
{{- end }}
{{- end }}
{{- end }}
{{- if not (include "weir.isSecured" .) }}
{{- range list "protocol" "externalProtocol" "externalSecret" "superUsers" "users" "migration" }}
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
{{- if and $security.migration .Values.external.type (has (int .Values.external.port) (list 9090 9095 9096)) }}
{{- fail "external.port is 9090, 9095 or 9096, which security.migration uses: use another port" }}
{{- end }}
{{- include "weir.checkExternal" . }}
{{- include "weir.checkSecuritySettings" . }}
{{- end }}
{{- end }}

{{/* Nodes of two stages work together only if the stages are neighbours. Between open and secured, all pods restart. */}}
{{- define "weir.checkStage" -}}
{{- $old := include "weir.installedStage" . }}{{ $new := include "weir.securityStage" . }}
{{- $neighbours := dict "open" "secured listeners" "secured" "open" "listeners" "open nodes" "nodes" "listeners done" "done" "nodes" }}
{{- if and $old (ne $old $new) (not (has $new (get $neighbours $old | splitList " "))) }}
{{- fail (printf "security.migration cannot go from %s to %s: an open cluster takes the steps listeners, nodes and done, and then keeps that value" $old $new) }}
{{- end }}
{{- end }}

{{/* Each broker needs an external address of its own. */}}
{{- define "weir.checkAddresses" -}}
{{- $external := .Values.external }}{{ $seen := dict }}
{{- if and (not $external.type) (or $external.firstPort ($external.bootstrap).enabled) }}
{{- fail "external.firstPort and external.bootstrap require external access: set external.type" }}
{{- else if and $external.firstPort (eq $external.type "NodePort") }}
{{- fail "external.firstPort does not apply to NodePort: use external.firstNodePort" }}
{{- else if and $external.firstPort $external.advertisedPort }}
{{- fail "external.advertisedPort gives all brokers one port, and external.firstPort gives each its own: set only one of them" }}
{{- end }}
{{- $nodePorts := dict }}
{{- range $listener := include "weir.externalListeners" . | fromYamlArray }}{{ $offset := int $listener.offset }}
{{- $advice := ternary "" "change external.securePortOffset" (eq $offset 0) }}
{{- range $set := include "weir.sets" $ | fromYamlArray }}
{{- range $ordinal := until (ternary (int $set.limit) 0 (contains "broker" $set.roles)) }}
{{- $id := add $set.first $ordinal }}{{ $address := include "weir.externalAddress" (dict "root" $ "id" $id "offset" $offset) }}
{{- if hasPrefix ":" $address }}
{{- fail (printf "external.host is not set: set it to the host that clients connect to, for example b{id}.kafka.example.com, or set external.hosts.%d" $id) }}
{{- else if hasKey $seen $address }}
{{- fail (printf "several brokers would advertise %s: %s" $address ($advice | default "put {id} into external.host, or set external.firstPort")) }}
{{- end }}
{{- if gt (splitList ":" $address | last | int) 65535 }}
{{- fail (printf "broker %d would advertise %s, which is no port: %s" $id $address ($advice | default "use lower ports")) }}
{{- end }}
{{- if and $offset (eq $external.type "NodePort") (lt (add (int $external.firstNodePort) $id) 32768) (gt (add (int $external.firstNodePort) $id $offset) 32767) }}
{{- fail (printf "the secured node port of broker %d would be above 32767: %s" $id $advice) }}
{{- end }}
{{- $_ := set $seen $address true }}
{{- $port := add (int $external.firstNodePort) $id $offset | toString }}
{{- if and (eq $external.type "NodePort") (hasKey $nodePorts $port) }}
{{- fail (printf "two brokers would have the node port %s: %s" $port $advice) }}
{{- end }}
{{- $_ := set $nodePorts $port $id }}
{{- end }}
{{- end }}
{{- end }}
{{- with and (eq (toString $external.type) "NodePort") ($external.bootstrap).nodePort }}{{ $first := int . }}
{{- range include "weir.externalListeners" $ | fromYamlArray }}{{ $port := add $first (int .offset) | toString }}
{{- if and (lt $first 32768) (gt (int $port) 32767) }}
{{- fail "external.bootstrap.nodePort plus external.securePortOffset is above 32767: lower one of them" }}
{{- else if hasKey $nodePorts $port }}
{{- fail (printf "external.bootstrap.nodePort %s the port of broker %d: use another" (ternary "is" "plus external.securePortOffset is" (empty .offset)) (get $nodePorts $port)) }}
{{- end }}
{{- end }}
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
{{- $isNamed := or $external.host $external.hosts $security.certificate.hosts $security.externalSecret $security.certificate.secret }}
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
