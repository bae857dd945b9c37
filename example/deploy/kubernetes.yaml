# Three nodes of example/kv, with the image of the Dockerfile beside this file: kubectl apply -f kubernetes.yaml
apiVersion: v1
kind: ConfigMap
metadata:
  name: kv
data:
  cluster.toml: |
    [cluster]
    id = "kv"
    [listen]
    public = true
    [[member]]
    id = 1
    peer = "kv-1.kv:7101"
    client = "kv-1.kv:7001"
    admin = "kv-1.kv:7201"
    listen_peer = ":7101"
    listen_client = ":7001"
    listen_admin = ":7201"
    [[member]]
    id = 2
    peer = "kv-2.kv:7101"
    client = "kv-2.kv:7001"
    admin = "kv-2.kv:7201"
    listen_peer = ":7101"
    listen_client = ":7001"
    listen_admin = ":7201"
    [[member]]
    id = 3
    peer = "kv-3.kv:7101"
    client = "kv-3.kv:7001"
    admin = "kv-3.kv:7201"
    listen_peer = ":7101"
    listen_client = ":7001"
    listen_admin = ":7201"
---
# Gives each pod a name of its own. Nodes have to find each other before they are ready.
apiVersion: v1
kind: Service
metadata:
  name: kv
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: kv}
  ports: [{name: client, port: 7001}]
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: kv
spec:
  maxUnavailable: 1
  selector: {matchLabels: {app: kv}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: kv
spec:
  serviceName: kv
  replicas: 3
  ordinals: {start: 1} # the number of a pod is the id of its node, and there is no node 0
  podManagementPolicy: Parallel # no node is ready before a majority runs
  selector: {matchLabels: {app: kv}}
  template:
    metadata:
      labels: {app: kv}
    spec:
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 65532, fsGroup: 65532}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector: {matchLabels: {app: kv}}
      containers:
        - name: kv
          image: kv
          imagePullPolicy: IfNotPresent
          env:
            - name: CONNECT_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - {name: GOMEMLIMIT, value: 900MiB} # nine tenths of the limit below
          resources:
            requests: {cpu: "1", memory: 1Gi}
            limits: {memory: 1Gi}
          ports:
            - {name: client, containerPort: 7001}
            - {name: peer, containerPort: 7101}
            - {name: admin, containerPort: 7201}
          livenessProbe: {httpGet: {path: /healthz, port: admin}, periodSeconds: 10, failureThreshold: 6}
          readinessProbe: {httpGet: {path: /readyz, port: admin}, periodSeconds: 2}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: config, mountPath: /etc/kv}
      volumes:
        - {name: config, configMap: {name: kv}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources: {requests: {storage: 10Gi}}
