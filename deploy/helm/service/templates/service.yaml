{{- $config := .Values.config }}
{{- if not (regexMatch "^postgres(ql)?://" $config.database) }}
{{- fail "config.database must be a postgres:// URL; pass one to quorate serve init --database" }}
{{- end }}
{{- if regexMatch `^[^/]*//[^/@]*:[^/@]*@|[?&]password=` $config.database }}
{{- fail "config.database has a password, which a ConfigMap would expose; set PGPASSWORD in env instead" }}
{{- end }}
{{- $listeners := dict }}
{{- range list "https" "http" }}
{{- $_ := set $listeners . (dig . "listen" "" $config | required (printf "set config.%s.listen, as in service.json" .)) }}
{{- end }}
{{- with dig "components" "login" "listen" "" $config }}{{ $_ := set $listeners "login" . }}{{ end }}
{{- $service := dict "root" . "name" .Release.Name "command" "serve" "config" $config "replicas" .Values.replicas }}
{{- include "quorate.configMap" $service }}
---
{{ include "quorate.service" (merge (dict "listeners" $listeners "spec" .Values.service) $service) }}
---
{{ include "quorate.statefulSet" $service }}
