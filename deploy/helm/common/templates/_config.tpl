{{- /* These templates fit a generated configuration to a pod, and refuse one that cannot work there. */}}

{{- /*
quorate.fit takes "config", which it changes, and "paths", which lists the fields that name files, such as "ca.key".
The kubelet and Prometheus connect to the pod's IP address, so the monitor listens on all addresses.
*/}}
{{- define "quorate.fit" }}
{{- $_ := set .config "monitor" ":8449" }}
{{- range $field := concat .paths (list "tls.certificate" "tls.key") }}
{{- $value := $.config }}
{{- range splitList "." $field }}{{ $value = get ($value | default dict) . }}{{ end }}
{{- if regexMatch `^(/|\.\.(/|$))` (clean $value | trimPrefix "/var/lib/quorate/") }}
{{- fail (printf "config.%s is %s, which is outside the pod's volume; use a relative path" $field $value) }}
{{- end }}
{{- end }}
{{- end }}

{{- /* quorate.isLoopback takes an address, and returns a text unless other machines can reach it. */}}
{{- define "quorate.isLoopback" }}{{ regexFind `^(127\.|localhost:|\[::1\]|unix:)` . }}{{ end }}

{{- /*
quorate.port returns one port of a Service, as an item of a list. It takes "name", the "field" of the configuration and
its value "listen". The optional "public" is the URL or address at which others expect the listener.
*/}}
{{- define "quorate.port" }}
{{- if not (regexMatch `^(0\.0\.0\.0|\[::\])?:[1-9][0-9]*$` (.listen | default "")) }}
{{- fail (printf "config.%s is %q, which other pods cannot reach; set it to :PORT" .field (.listen | default "")) }}
{{- end }}
{{- $target := splitList ":" .listen | last }}
{{- $public := .public | default .listen }}
{{- $port := regexFind `:[0-9]+$` $public | trimPrefix ":" | default (ternary 443 80 (hasPrefix "https:" $public)) }}
- {name: {{ .name }}, port: {{ $port }}, targetPort: {{ $target }}}
{{- end }}
