{{- /*
Each template takes a dictionary that describes a daemon:

  root     the chart's root context
  name     the name of its objects
  command  the program and the arguments of the pod's first container
  config   the daemon's configuration
  file     the name of its file
  scripts  further files of the ConfigMap, by name
  claim    the claim of its volume, if the StatefulSet does not create one for each pod
  backups  the claim of a second volume, which the pod has at /backups; a second container then runs schedule.sh
  links    the directory that gets a link to each file of the Secret, by default the configuration's
  ready    the path of the readiness probe
  shell    true if the pod has no daemon to probe or to back up

The configuration's directory is the volume, /var/lib/quorate.
*/}}

{{- define "quorate.labels" -}}
app.kubernetes.io/name: {{ .root.Chart.Name }}
app.kubernetes.io/instance: {{ .root.Release.Name }}
{{- end }}

{{- define "quorate.configMap" -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
data:
  {{ .file }}: {{ toJson .config | quote }}
  {{- with .scripts }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}

{{- /* quorate.service also takes "ports", which come from quorate.port, and "spec", which has further fields. */}}
{{- define "quorate.service" -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ .name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  {{- toYaml .spec | nindent 2 }}
  selector: {{- include "quorate.labels" . | nindent 4 }}
  ports: {{- .ports | trim | nindent 4 }}
{{- end }}

{{- define "quorate.statefulSet" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .name }}
  labels: {{- include "quorate.labels" . | nindent 4 }}
spec:
  replicas: {{ .replicas }}
  # With the default policy, an upgrade cannot replace a pod that is not ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "quorate.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "quorate.labels" . | nindent 8 }}
      annotations:
        # The pods restart when the configuration changes.
        checksum/config: {{ list .config .scripts | toJson | sha256sum | quote }}
    spec: {{- include "quorate.pod" . | nindent 6 }}
  {{- if not .claim }}
  volumeClaimTemplates:
    - metadata: {name: state}
      spec: {{- toYaml (merge (dict "accessModes" (list "ReadWriteOnce")) .root.Values.volume) | nindent 8 }}
  {{- end }}
{{- end }}
