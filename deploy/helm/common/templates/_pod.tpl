{{- define "quorate.pod" -}}
{{- $values := .root.Values -}}
automountServiceAccountToken: false
enableServiceLinks: false
terminationGracePeriodSeconds: 60
restartPolicy: {{ if .shell }}Never{{ else }}Always{{ end }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  # Otherwise each start would open the files on the volume to the group, and the daemon would refuse its keys.
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
  # The daemon listens on the ports of its configuration, which may be 80 and 443.
  sysctls: [{name: net.ipv4.ip_unprivileged_port_start, value: "0"}]
{{- with $values.pod }}
{{ toYaml . }}
{{- end }}
initContainers:
  # The files of a Secret belong to root, and a daemon accepts only keys with the mode 0600. The copies stay in memory.
  - name: keys
    command: [/bin/sh, -ec]
    args:
      - |
        ln -sf /etc/quorate/config/{{ .file }} /var/lib/quorate
        {{- if $values.secret }}
        for file in /etc/quorate/secret/*; do
          case ${file##*/} in governance.key | root.key | admin.key | admin-[0-9]*.key | admin.json)
            echo "The Secret has ${file##*/}, which no daemon may read. Create the Secret again without it." >&2
            exit 2
          esac
        done
        install -m 0600 /etc/quorate/secret/* /run/quorate
        {{- with .links }}
        mkdir -p {{ . }}
        {{- end }}
        ln -sf /run/quorate/* {{ .links | default "." }}
        {{- end }}
    {{- include "quorate.container" . | nindent 4 }}
containers:
  - name: quorate
    command: {{ toJson .command }}
    env: {{ toJson $values.env }}
    {{- include "quorate.container" . | nindent 4 }}
    {{- if not .shell }}
    ports:
      - {name: monitor, containerPort: 8449}
    # Only /healthz can restart the pod. It answers while a node waits for a quorum, or a candidate for its vote.
    startupProbe: {httpGet: {path: /healthz, port: monitor}, periodSeconds: 5, timeoutSeconds: 5, failureThreshold: 720}
    livenessProbe: {httpGet: {path: /healthz, port: monitor}, timeoutSeconds: 5, failureThreshold: 6}
    readinessProbe: {httpGet: {path: {{ .ready }}, port: monitor}, timeoutSeconds: 5}
    {{- end }}
  {{- if and .backups (not .shell) }}
  # No other pod can mount the daemon's volume, so the backups run here and not in a CronJob.
  - name: backup
    command: [/bin/sh, /etc/quorate/config/schedule.sh]
    env: {{ toJson $values.env }}
    {{- include "quorate.container" (merge (dict "resources" $values.backup.resources) $) | nindent 4 }}
  {{- end }}
volumes:
  - {name: config, configMap: {name: {{ .name }}}}
  {{- with $values.secret }}
  # 288 is the mode 0440.
  - {name: secret, secret: {secretName: {{ quote . }}, defaultMode: 288}}
  {{- end }}
  - {name: keys, emptyDir: {medium: Memory, sizeLimit: 8Mi}}
  - {name: tmp, emptyDir: {}}
  {{- with .claim }}
  - {name: state, persistentVolumeClaim: {claimName: {{ . }}}}
  {{- end }}
  {{- with .backups }}
  - {name: backups, persistentVolumeClaim: {claimName: {{ . }}}}
  {{- end }}
{{- end }}

{{- define "quorate.container" -}}
{{- $image := .root.Values.image -}}
image: {{ printf "%s:%s" $image.repository ($image.tag | default .root.Chart.AppVersion) | quote }}
resources: {{ toJson (.resources | default .root.Values.resources) }}
securityContext: {allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: {drop: [ALL]}}
workingDir: /var/lib/quorate
volumeMounts:
  - {name: config, mountPath: /etc/quorate/config, readOnly: true}
  {{- if .root.Values.secret }}
  - {name: secret, mountPath: /etc/quorate/secret, readOnly: true}
  {{- end }}
  - {name: keys, mountPath: /run/quorate}
  - {name: state, mountPath: /var/lib/quorate}
  {{- if .backups }}
  - {name: backups, mountPath: /backups}
  {{- end }}
  - {name: tmp, mountPath: /tmp}
{{- end }}
