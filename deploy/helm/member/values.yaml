# The name of a Secret with genesis.block and the six node keys. Keep the governance and admin keys out of it.
secret: ""

# "init" or "recover" runs that command once in a Job, in place of the node.
task: ""

# The fields of node.json. The chart sets genesis, keys, data and responder.
config:
  member: ""
  listen: ":8440"
  listen_peers: ":8441"
  monitor: ":8449"

# The spec of the Service at which the other members connect. It must pass TLS through.
peerService: {type: LoadBalancer}

# Build the image from deploy/container/Containerfile. The default tag is the chart's appVersion.
image: {repository: localhost/quorate, tag: ""}

resources:
  requests: {cpu: 1, memory: 2Gi}
  limits: {cpu: "4", memory: 4Gi}

# The environment of the daemon, as in a container's spec. Keep GOMEMLIMIT below the memory limit.
env:
  - {name: GOMEMLIMIT, value: 3GiB}

# Further fields of the volume's claim, of the Service's spec and of the pod's spec.
volume: {resources: {requests: {storage: 100Gi}}}
service: {type: ClusterIP}
pod: {}
