# The name of a Secret. A node.json needs one with genesis.block and the six node keys. A quorate.json has its keys on
# the volume, and needs a Secret only for further files, such as a TLS certificate.
secret: ""

# A task runs in place of the daemon. "shell" starts an idle pod with the volumes, for "kubectl exec". "restore" and
# "recover" run that subcommand of "quorate node" in a Job.
task: ""

# The fields of node.json or of quorate.json. The chart sets monitor, and the paths of a node.json.
config: {}

backup:
  # The hours between two backups, and the number of backups to keep.
  hours: 24
  keep: 7
  # The file on the backup volume that the task "restore" reads. The default is the newest.
  file: ""
  # Further fields of the backup volume's claim. Choose a storage class that does not fail with the node's volume.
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
