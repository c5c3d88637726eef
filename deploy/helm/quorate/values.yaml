# The fields of quorate.json. The chart sets monitor.
config: {}

# If this is true, an idle pod with the volumes runs in place of the daemon, for "kubectl exec".
shell: false

# The name of a Secret. A service on PostgreSQL without a node needs one with its files from "state". Any other folder
# has its keys on the volume, and needs a Secret only for further files, such as a TLS certificate.
secret: ""

# The number of instances. Only a service on PostgreSQL without a node can have several. It takes no backups.
replicas: 1

backup:
  # The hours between two backups, and the number of backups to keep.
  hours: 24
  keep: 7
  # Further fields of the backup volume's claim. Choose a storage class that does not fail with the daemon's volume.
  volume: {resources: {requests: {storage: 100Gi}}}
  resources:
    requests: {cpu: 10m, memory: 64Mi}
    limits: {cpu: "1", memory: 4Gi}

# Build the image from deploy/container/Containerfile. The default tag is the chart's appVersion.
image: {repository: localhost/quorate, tag: ""}

resources:
  requests: {cpu: 1, memory: 2Gi}
  limits: {cpu: "4", memory: 4Gi}

# The environment of the daemon, as in a container's spec. Keep GOMEMLIMIT below the memory limit.
env:
  - {name: GOMEMLIMIT, value: 3GiB}

# Further fields of the volume's claim, of the Service's spec and of the pod's spec. A load balancer must pass TLS
# through.
volume: {resources: {requests: {storage: 100Gi}}}
service: {type: LoadBalancer}
pod: {}
