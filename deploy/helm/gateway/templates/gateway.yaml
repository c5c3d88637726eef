{{- $_ := required "set secret to the name of a Secret" .Values.secret }}
{{- $config := merge (dict "state" "state") (deepCopy .Values.config) }}
{{- $paths := list "policy" "forward_auth.proxy_certificates" "files.bundle" "files.crls" "files.ca_dir" }}
{{- include "quorate.fit" (dict "config" $config "paths" $paths) }}

{{- $ports := "" }}
{{- range $i, $proxy := $config.tls_proxies }}
{{- $port := dict "name" (printf "proxy-%d" $i) "field" (printf "tls_proxies[%d].listen" $i) "listen" $proxy.listen }}
{{- $ports = print $ports (include "quorate.port" $port) }}
{{- end }}
{{- with $config.forward_auth }}
{{- $port := dict "name" "forward-auth" "field" "forward_auth.listen" "listen" .listen }}
{{- $ports = print $ports (include "quorate.port" $port) }}
{{- end }}
{{- if not $ports }}{{ fail "set config.tls_proxies or config.forward_auth" }}{{ end }}

{{- $gateway := dict "root" . "name" .Release.Name "config" $config "file" "gateway.json" "replicas" .Values.replicas
  "command" (list "/usr/bin/quorate" "gateway" "--config" "gateway.json") "ready" "/readyz/decisions" }}
{{- include "quorate.configMap" $gateway }}
---
{{ include "quorate.service" (merge (dict "ports" $ports "spec" .Values.service) $gateway) }}
---
{{ include "quorate.statefulSet" $gateway }}
