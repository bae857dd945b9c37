image: bank:1
http: true
podGuard: true
minReadySeconds: 5
shards: {count: 4}
storage: {size: 1Gi, className: fast}
tls: {secret: bank-tls}
users: {secret: bank-users}
metrics: {enabled: true}
backup:
  enabled: true
  url: s3://backups/bank
  token: backup.token
  args: [--every=2s]
  secret: bank-s3
  credentialsSecret: bank-aws
  serviceAccountName: bank-backup
shutdownDelaySeconds: 2
extraVolumes: [{name: cache, emptyDir: {}}]
extraVolumeMounts: [{name: cache, mountPath: /cache}]
podSecurityContext: {runAsUser: 1234, fsGroupChangePolicy: ""}
env: [{name: CONNECT_STATE_STORAGE, value: disk}]
podAnnotations: {team: payments}
config:
  access: {hide_effect_errors: true}
  http: {origins: ["https://app.example.com"]}
  limits: {memory: 1GiB, subscribers: 2000000}
  log: {segment: 4MiB}
  raft: {replace_after: 1s}
  shards: {dead_after: 5m}
