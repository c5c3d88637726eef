# The name of a Secret with policy, chain.pem, root.crl, ca.key, service.key, secret.key and admin-tls.key.
secret: ""

# The fields of service.json. A relative path names a file of the Secret. The chart sets monitor.
config:
  database: ""

replicas: 1

# Build the image from deploy/container/Containerfile. The default tag is the chart's appVersion.
image: {repository: localhost/quorate, tag: ""}

resources:
  requests: {cpu: 500m, memory: 512Mi}
  limits: {cpu: "2", memory: 2Gi}

# The environment of the daemon, as in a container's spec. Keep GOMEMLIMIT below the memory limit.
env:
  - {name: GOMEMLIMIT, value: 1500MiB}

# Further fields of the volume's claim, of the Service's spec and of the pod's spec.
volume: {resources: {requests: {storage: 20Gi}}}
service: {type: ClusterIP}
pod: {}
