# The name of a Secret with the trust policy, and with the other files that the configuration names.
secret: ""

# The fields of gateway.json. A relative path names a file of the Secret. The chart sets state and monitor.
config:
  policy: policy

replicas: 1

# Build the image from deploy/container/Containerfile. The default tag is the chart's appVersion.
image: {repository: localhost/quorate, tag: ""}

resources:
  requests: {cpu: 250m, memory: 256Mi}
  limits: {cpu: "2", memory: 1Gi}

# The environment of the daemon, as in a container's spec. Keep GOMEMLIMIT below the memory limit.
env:
  - {name: GOMEMLIMIT, value: 750MiB}

# Further fields of the volume's claim, of the Service's spec and of the pod's spec.
volume: {resources: {requests: {storage: 10Gi}}}
service: {type: ClusterIP}
pod: {}
