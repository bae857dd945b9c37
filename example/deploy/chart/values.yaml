# Required. Its entry point is the service, and its PATH has connect, sh and the POSIX utilities.
image: ""
imagePullSecrets: []

# The number of members, from 1 to 32.
replicas: 3
# The first pods bootstrap the cluster, and the others join it. Fixed at installation.
initialMembers: 3
# Rejects kubectl scale, which would stop members without removing them.
# Needs permission to create a ValidatingAdmissionPolicy, which is cluster-scoped.
scaleGuard: true

# Fixed at installation. A count of 0 disables sharding.
shards:
  count: 0
  replicas: 3

# Each member's volume. Fixed at installation; to expand volumes, edit their claims.
storage:
  size: 10Gi
  className: ""

# Serves typed commands as JSON on port 7301. RESP services do not support it.
http: false

tls:
  # A Secret with the files of connect cert, except ca.key.
  secret: ""

users:
  # A Secret with users.toml, node.token (role read) and admin.token (role admin).
  secret: ""

metrics:
  # Creates a PodMonitor for the Prometheus Operator, with the credentials above.
  enabled: false
  labels: {}

backup:
  # Runs connect backup --follow.
  enabled: false
  # s3://BUCKET/PREFIX. If empty, backups go to a volume, which helm uninstall keeps.
  url: ""
  # A Secret with environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  secret: ""
  keep: 7d
  storage:
    size: 50Gi
    className: ""

# More tables for the cluster file, such as {state: {storage: disk}} or {access: {oidc: {...}}}. Changes restart the pods.
config: {}
# Arguments and environment of the service.
args: []
# For example, [{name: OTEL_SERVICE_NAME, value: queue}] in a service that enables tracing.
env: []

# The pause between the restarts of a rolling update. Peers reach a new pod only after its old address has left the DNS caches.
minReadySeconds: 30

# Pods mount their volumes but do not start the service, so that you can run connect restore or connect recover in them.
maintenance: false

# A node takes its memory limit from the container's.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 1Gi}
# For the containers that run connect.
toolResources:
  requests: {cpu: 50m, memory: 128Mi}

# No two members run on machines with the same value of this label. "" allows that, for development.
topologyKey: kubernetes.io/hostname
nodeSelector: {}
tolerations: []
podAnnotations: {}
serviceAccountName: default
