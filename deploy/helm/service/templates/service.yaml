{{- $_ := required "set secret to the name of a Secret" .Values.secret }}
{{- $config := deepCopy .Values.config }}
{{- if hasKey $config "node" }}
{{- fail "config has a node, which must run only once; install it with the member chart" }}
{{- end }}
{{- if not (regexMatch "^postgres(ql)?://" $config.database) }}
{{- fail "config.database must be a postgres:// URL; see quorate serve move-database" }}
{{- end }}
{{- include "quorate.checkDatabase" $config.database }}
{{- include "quorate.fit" (dict "config" $config "paths" (include "quorate.servicePaths" . | splitList " ")) }}
{{- range dig "ledger" "nodes" list $config }}
{{- if include "quorate.isLoopback" (urlParse .).host }}
{{- fail (printf "config.ledger.nodes has %s, but the pod has no node; use a URL that other machines reach" .) }}
{{- end }}
{{- end }}

{{- /* A pod stays in the Service while its CRLs and OCSP answers are valid, even if it cannot issue. */}}
{{- $service := dict "root" . "name" .Release.Name "config" $config "file" "service.json" "replicas" .Values.replicas
  "ready" "/readyz/ocsp" "command" (list "/usr/bin/quorate" "serve" "--config" "service.json") }}
{{- include "quorate.configMap" $service }}
---
{{- $ports := include "quorate.servicePorts" $config }}
{{ include "quorate.service" (merge (dict "ports" $ports "spec" .Values.service) $service) }}
---
{{ include "quorate.statefulSet" $service }}
