# Required. Its entry point is the service, and its PATH has connect, sh and the POSIX utilities.
# The backup's probe also needs wget, and restore.sh needs tar, sha256sum and sync.
image: ""
imagePullSecrets: []

# The number of members, from 1 to 32. A removed member that returns moves its old data to /data/removed.
replicas: 3
# The first pods bootstrap the cluster, and the others join it. Fixed at installation.
initialMembers: 3
# Rejects changes of the replica count that bypass the chart, such as kubectl scale, which stop members without removing them.
# Needs cluster-wide permission to create ValidatingAdmissionPolicies.
# Also rejects a lower count while no pod is ready. Restore the quorum first, if necessary by reverting the other values.
scaleGuard: true
# Rejects a lower replica count until the surplus members are removed. Without it, only the hook is safe, so set it for kubectl apply.
# Also keeps a rolling update from stopping a ready pod while another is unready.
# Needs scaleGuard, and permission to read pods in all namespaces. It can also make aggregated API servers list all pods.
# With kubectl apply, a lower count is rejected until RELEASE-admin has removed the members; then apply again. Give helm template and
# kubectl apply the same namespace. If an unready pod blocks an update that it needs, delete it.
# The guard does not replace a check before an upgrade: it reads a cache, does not protect an unready pod that still votes, does not
# apply to the upgrade that installs it, and needs the controller manager's --use-service-account-credentials.
podGuard: false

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

# The chart requires tls.secret, and users.secret or config.tls.clients=mutual. With insecure, anyone who can reach a port that
# lacks them can read and change everything. Set it only if a NetworkPolicy or a service mesh protects the pods.
insecure: false

tls:
  # A Secret with the files of connect cert, except ca.key.
  secret: ""

users:
  # A Secret with users.toml, node.token (role read) and admin.token (role admin).
  secret: ""

metrics:
  # Creates PodMonitors for the Prometheus Operator, with the credentials above, and the alert ConnectBackupStale.
  enabled: false
  labels: {}

backup:
  # Runs connect backup --follow. A probe restarts it after five minutes of failures.
  enabled: false
  # s3://BUCKET/PREFIX, or a directory; by default /data/backup. /data is a volume that helm uninstall keeps.
  url: ""
  keep: 7d
  # The key of the backup's token in users.secret. Prefer that of a user with the role backup.
  token: admin.token
  # More flags, such as [--every=30s, --whole=6h, --rate=16MiB].
  args: []
  # ConnectBackupStale fires when the backup has been older than this for ten minutes.
  # 0 disables the backup's monitoring.
  maxAgeSeconds: 300
  # An existing service account for the backup pod alone, for web identity (IRSA) or EKS Pod Identity.
  serviceAccountName: ""
  # A Secret whose key "credentials" is an AWS credentials file. Changes need no restart.
  credentialsSecret: ""
  # A Secret with environment variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. Changes need a restart.
  secret: ""
  # For example, [{name: AWS_REGION, value: eu-west-1}].
  env: []
  extraVolumes: []
  extraVolumeMounts: []
  storage:
    size: 50Gi
    className: ""

# More tables for the cluster file, such as {state: {storage: disk}} or {access: {oidc: {...}}}. Changes restart the pods.
config: {}
# Arguments and environment of the service.
args: []
# For example, [{name: OTEL_SERVICE_NAME, value: queue}] in a service that enables tracing.
env: []
# For the members' pods.
extraVolumes: []
extraVolumeMounts: []

# The pause between the restarts of a rolling update. Peers reach a new pod only after its old address has left the DNS caches.
# A starting pod stays unready for the first 30 seconds of it, so use 0 with one replica. Longer pauses need Kubernetes 1.34.
minReadySeconds: 30
# How long a stopping pod keeps serving, while proxies and load balancers remove it from the Service.
shutdownDelaySeconds: 5

# Pods mount their volumes but do not start the service or the backup, for restore.sh or connect recover.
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

# Override fields for all pods and containers. The defaults meet the restricted Pod Security Standard, as user and group 65532.
# "" removes a field: if the platform assigns IDs, use {runAsUser: "", runAsGroup: "", fsGroup: ""}.
podSecurityContext: {}
securityContext: {}
