package manual_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/guidetest"
	"github.com/connectraft/connect/internal/test/releasetest"
)

var kubernetes = flag.Bool("kubernetes", false, "test the Helm chart; needs root, and the programs that scripts/prove.sh installs")

const (
	guide        = "../../../docs/deploy.md#Kubernetes"
	restoreGuide = "../../../docs/deploy.md#Restore on Kubernetes"
)

func TestKubernetes(t *testing.T) {
	if !*kubernetes {
		t.Skip("needs -kubernetes")
	}
	dir := os.Getenv("CONNECT_TEST_ISOLATED_DIR")
	if dir == "" {
		runIsolated(t)
		return
	}
	c := startCluster(t, dir)
	t.Run("invalid values", c.testInvalidValues)
	t.Run("nested config", c.testNestedConfig)
	t.Run("reused values", c.testReusedValues)
	t.Run("permissions", c.testPermissions)
	t.Run("guide", c.testGuide)
	t.Run("defaults", c.testDefaults)
	t.Run("rendered", c.testRendered)
	t.Run("shards", c.testShards)
}

// runIsolated runs the steps that may download modules, and then repeats the test in namespaces without an external network.
func runIsolated(t *testing.T) {
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	kubectl, err := exec.LookPath("kubectl")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("KUBECTL", kubectl)
	dir := t.TempDir()
	t.Setenv("CONNECT_TEST_ISOLATED_DIR", dir)
	t.Setenv("ROOT", root)
	t.Setenv("CHART", root+"/example/deploy/chart")
	t.Setenv("PATH", dir+":"+root+"/internal/test/manual/testdata/kubernetes:"+os.Getenv("PATH"))
	(&cluster{dir: dir}).build(t, `
		type busybox curl etcd helm ip kube-apiserver kube-controller-manager kubectl openssl weed
		CGO_ENABLED=0 go build -C "$ROOT" -trimpath -o "$PWD" ./cmd/connect
		connect new queue --source "$ROOT"`)

	cmd := exec.Command("unshare", "--net", "--pid", "--mount-proc", "--kill-child", os.Args[0], "-kubernetes", "-test.v")
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	cmd.Args = append(cmd.Args, "-test.run=TestKubernetes/"+subtests)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) testInvalidValues(t *testing.T) {
	c.run(t, `helm lint --strict "$CHART" --set image=x,insecure=true`)
	for values, reason := range map[string]string{
		"image=":                               "image",
		"replica=5":                            "replica",
		"replicas=33":                          "32",
		"replicas=2":                           "needs all 3 initialMembers",
		"shards.count=4,shards.replicas=5":     "at least shards.replicas",
		"podGuard=true,scaleGuard=false":       "requires scaleGuard",
		"storage.size=10":                      "size",
		"backup.url=s3://bucket":               "requires backup.enabled",
		"backup.enabled=true,backup.url=/data": "must be below /data/",
		"config.access.oidc.audience=x":        "requires users.secret",
		"insecure=false":                       "would be open",
		"insecure=false,tls.secret=x":          "would be open",
		"insecure=false,users.secret=x":        "would be open",
		"config.shards.count=4":                "which the chart sets",
	} {
		c.rejects(t, `helm install bad "$CHART" --set image=x,insecure=true --set `+values, reason)
	}
}

func (c *cluster) testNestedConfig(t *testing.T) {
	c.run(t, `helm template nested "$CHART" -s templates/configmap.yaml --set image=x,tls.secret=x,users.secret=x --set-json 'config.access.oidc={
		"issuer": "https://id.example.com", "audience": "x", "user_claim": "sub", "roles_claim": "groups", "roles": {"R&D.ops": ["admin"]}}' |
		kubectl create --dry-run=server -f - -o 'jsonpath={.data.cluster\.toml}' >nested.toml`)
	cfg, err := config.Load(filepath.Join(c.dir, "nested.toml"), config.Overrides{NoNode: true})
	if err != nil {
		t.Fatal(err)
	}
	if roles := cfg.Access.OIDC.Roles; !slices.Equal(roles["R&D.ops"], []string{"admin"}) {
		t.Errorf("roles = %v, want R&D.ops mapped to admin", roles)
	}
}

// testReusedValues replaces the chart's defaults with those of a release, as helm upgrade --reuse-values does.
func (c *cluster) testReusedValues(t *testing.T) {
	const template = "helm template reused ./reused --is-upgrade --kube-version 1.34.0 --set insecure=true,image=x"
	reuse := func(release releasetest.Release) {
		c.run(t, `git -C "$ROOT" show `+release.Commit+`:example/deploy/chart/values.yaml >reused/values.yaml`)
	}
	c.run(t, `cp -r "$CHART" reused`)

	for _, release := range releasetest.List(t, "../../..") {
		switch release.Version {
		case "0.5", "0.6": // their values are incomplete
			reuse(release)
			c.run(t, "("+template+" 2>&1 || true) | grep -e --reset-then-reuse-values")
		case "0.7", "0.14":
			reuse(release)
			for podGuard, policies := range map[bool]int{false: 1, true: 3} {
				objects := c.run(t, fmt.Sprint(template, ",podGuard=", podGuard))
				if got := strings.Count(objects, "kind: ValidatingAdmissionPolicy\n"); got != policies {
					t.Errorf("%s with podGuard=%t: got %d policies", release.Version, podGuard, got)
				}
				if want := fmt.Sprintf(`scaleGuard: "%t"`, podGuard); !strings.Contains(objects, want) {
					t.Errorf("%s: the hook's ConfigMap lacks %s", release.Version, want)
				}
			}
		}
	}
}

// testPermissions installs the chart as the owner of a namespace. The namespace has no kubelet, so hooks are skipped.
func (c *cluster) testPermissions(t *testing.T) {
	const deploy = `helm upgrade --install owned "$CHART" -n team --kube-as-user ann --no-hooks --set image=x,insecure=true`
	c.run(t, `
		kubectl create namespace team
		kubectl create -n team role owner --verb '*' --resource '*.*'
		kubectl create -n team rolebinding owner --role owner --user ann`)
	c.await(t, "kubectl auth can-i -n team --as ann create statefulsets")
	c.run(t, deploy+",scaleGuard=false")

	c.run(t, `
		kubectl create clusterrole policies --verb '*' --resource validatingadmissionpolicies,validatingadmissionpolicybindings
		kubectl create clusterrolebinding policies --clusterrole policies --user ann`)
	c.await(t, "kubectl auth can-i --as ann create validatingadmissionpolicies")
	c.run(t, deploy+" --reset-values")
	c.await(t, "(! kubectl scale -n team statefulset owned --replicas 1 --dry-run=server) 2>&1 | grep 'scale with helm'")
	c.run(t, "kubectl get -n team configmap owned -o jsonpath={.data.scaleGuard} | grep -x false") // the hook must not rely on podGuard
	c.rejects(t, deploy+",podGuard=true", "paramKind")
	c.run(t, "helm uninstall -n team owned")
}

func (c *cluster) testGuide(t *testing.T) {
	blocks := guidetest.Blocks(t, guide, "sh", "http=true", "http=true,minReadySeconds=5") // to save time
	c.build(t, "cd queue\n"+blocks[0])
	for _, block := range blocks[1:] {
		if strings.HasPrefix(block, "curl") {
			c.await(t, "getent hosts queue.default.svc") // publishHosts lags behind the readiness that Helm waits for
		}
		c.run(t, "cd queue\n"+block)
	}
	c.wantVoters(t, "queue", 3)
	c.rejects(t, `bash "$CHART/restore.sh" queue /data/backup`, "first set maintenance=true")
	c.restoreBackup(t, "queue", "/data/backup")
	c.wantVoters(t, "queue", 3)
	c.await(t, `cd queue; curl --fail --cacert certs/ca.crt -H "Authorization: Bearer $(cat node.token)" \
		https://queue.default.svc:7301/size | grep -w 1`)
	c.run(t, "helm uninstall queue && kubectl get pvc queue-backup data-queue-1")
}

const buildKV = `cd "$ROOT"; [ -d "$IMAGES/kv" ] || docker build -t kv -f example/deploy/Dockerfile --build-arg EXAMPLE=kv .`

// testDefaults runs a RESP service without TLS or users, and scales it below its initial members.
func (c *cluster) testDefaults(t *testing.T) {
	c.build(t, buildKV)
	c.run(t, `helm install kv "$CHART" --wait --set image=kv,insecure=true,podGuard=true,minReadySeconds=2,shutdownDelaySeconds=0`)
	c.upgrade(t, "kv", "replicas=1")
	c.wantVoters(t, "kv", 1)
	c.run(t, "helm rollback kv 1 --wait")
	c.wantVoters(t, "kv", 3)
	c.checkUpdateWaitsForFirstPod(t)

	t.Log("without a quorum, scaling down fails, but a rollback succeeds")
	const typo = `helm upgrade kv "$CHART" --reuse-values --set replicas=4,config.state.storage=dsk`
	c.rejects(t, typo, "pre-upgrade hooks failed")
	c.run(t, typo+" --no-hooks")
	c.restartMembers(t, "kv")
	c.rejects(t, `helm upgrade kv "$CHART" --reuse-values --set replicas=1,config.state.storage=memory`, "pre-upgrade hooks failed")
	c.run(t, "kubectl get statefulset kv -o jsonpath={.spec.replicas} | grep -x 4")
	c.run(t, "helm rollback kv 1")
	c.restartMembers(t, "kv")
	c.wantVoters(t, "kv", 3)
	c.run(t, "helm uninstall kv")
	c.rejects(t, `helm install kv "$CHART" --set image=kv,insecure=true,initialMembers=1`, "fixed at installation")
}

// checkUpdateWaitsForFirstPod starts a rolling update while the pod that it would replace last is unreachable.
func (c *cluster) checkUpdateWaitsForFirstPod(t *testing.T) {
	const (
		setLink = `ip link set "pod$(kubectl get pod kv-1 -o jsonpath={.status.podIP} | cut -d . -f 4)" `
		lastPod = "kubectl get pod kv-3 -o jsonpath={.metadata.uid}{.metadata.deletionTimestamp}"
	)
	before := c.run(t, lastPod)
	c.run(t, setLink+"down\nkubectl wait --for condition=Ready=False --timeout 5m pod/kv-1")
	c.run(t, `helm upgrade kv "$CHART" --reuse-values --set podAnnotations.restarted=once`)
	c.await(t, "kubectl get events --field-selector involvedObject.name=kv | grep 'the update waits until kv-1 is ready'")
	if c.run(t, lastPod) != before {
		t.Error("the update has stopped a second member")
	}
	c.run(t, setLink+"up")
	c.wantVoters(t, "kv", 3)
	if c.run(t, lastPod) == before {
		t.Error("the update has not continued")
	}
}

// testRendered scales a cluster with kubectl apply, which does not wait for hooks.
func (c *cluster) testRendered(t *testing.T) {
	c.build(t, buildKV)
	kubectl := func(verb string, replicas int) string {
		return fmt.Sprintf(`helm template plain "$CHART" --set image=kv,insecure=true,podGuard=true,minReadySeconds=2,initialMembers=2,replicas=%d |
			kubectl %s -f -`, replicas, verb)
	}
	c.run(t, kubectl("apply", 2))
	c.wantVoters(t, "plain", 2)
	c.rejects(t, kubectl("apply", 1), "plain-2 may still be a member")
	c.await(t, kubectl("apply", 1))
	c.wantVoters(t, "plain", 1)
	c.run(t, kubectl("apply", 2))
	c.wantVoters(t, "plain", 2)
	c.run(t, kubectl("delete", 2))
}

// testShards upgrades and scales a sharded cluster under load, and then restores it. The cluster sets every chart value.
func (c *cluster) testShards(t *testing.T) {
	c.build(t, `cd "$ROOT"; for tag in 1 2; do docker build -t bank:$tag -f example/deploy/Dockerfile --build-arg EXAMPLE=bank .; done`)
	c.run(t, guidetest.Blocks(t, guide, "sh", "queue", "bank")[1])
	c.startObjectStore(t)
	c.run(t, `helm install bank "$CHART" --wait -f "$ROOT/internal/test/manual/testdata/kubernetes/bank.yaml"`)
	c.checkGuards(t)
	c.checkMetrics(t)
	c.exec(t, "bank-1", "touch /cache/file; [ $(id -u) = 1234 ]")
	w := c.startWriter(t)
	check := func(step string, voters int) {
		t.Helper()
		c.wantVoters(t, "bank", voters)
		t.Logf("%s: read %d acknowledged writes", step, w.verify(t))
	}
	check("bootstrap", 3)

	c.upgrade(t, "bank", "image=bank:2")
	check("rolling upgrade", 3)
	const firstPod = "kubectl get pod bank-1 -o jsonpath={.metadata.uid},{.spec.containers[0].image} | grep bank:2"
	before := c.run(t, firstPod)

	c.upgrade(t, "bank", "replicas=6") // three of six are not a quorum
	check("scaling up", 6)
	c.run(t, "helm rollback bank 2 --wait")
	check("scaling down by a rollback", 3)
	c.upgrade(t, "bank", "replicas=4")
	check("scaling up on an old volume", 4)
	if c.run(t, firstPod) != before {
		t.Error("scaling restarted a pod")
	}

	c.run(t, "kubectl delete pvc/data-bank-2 pod/bank-2")
	check("lost volume", 4)

	w.stop()
	c.restoreBackup(t, "bank", "s3://backups/bank")
	check("restore", 4)
	c.run(t, guidetest.Blocks(t, restoreGuide, "sh", "queue", "bank")[2])
	w.verifyEffect(t)
}

func (c *cluster) checkGuards(t *testing.T) {
	const upgrade = `helm upgrade bank "$CHART" --reuse-values --set `
	c.rejects(t, upgrade+"initialMembers=5,replicas=5", "fixed at installation")
	c.rejects(t, upgrade+"shards.count=8", "fixed at installation")
	c.rejects(t, upgrade+"replicas=2", "at least shards.replicas")
	c.rejects(t, upgrade+"replicas=10", "has no node-10.crt")
	c.rejects(t, "kubectl scale statefulset bank --replicas 0", "scale with helm")
	c.rejects(t, `kubectl patch statefulset bank -p '{"spec": {"replicas": 1}}'`, "scale with helm")
	c.rejects(t, `kubectl patch statefulset bank -p '{"metadata": {"annotations": {"connect/replicas": "1"}}, "spec": {"replicas": 1}}'`,
		"may still be a member")
	c.run(t, "kubectl annotate statefulset bank other=allowed")
	c.await(t, "kubectl get pdb bank -o jsonpath={.status.expectedPods},{.status.disruptionsAllowed} | grep -x 3,1")
}

// checkMetrics scrapes a member with the settings of the PodMonitor, and checks that the backup exports the metric that its alert uses.
func (c *cluster) checkMetrics(t *testing.T) {
	c.run(t, `
		field() { kubectl get podmonitor bank -o "jsonpath={.spec.podMetricsEndpoints[0].$1}"; }
		secret() { kubectl get secret "$(field $1.name)" --template "{{index .data \"$(field $1.key)\" | base64decode}}"; }
		secret tlsConfig.ca.secret >scrape.ca
		secret tlsConfig.cert.secret >scrape.crt
		secret tlsConfig.keySecret >scrape.key
		curl --fail --cacert scrape.ca --cert scrape.crt --key scrape.key --oauth2-bearer "$(secret authorization.credentials)" \
			"$(field scheme)://$(field tlsConfig.serverName):7201/metrics" | grep -c ^connect_

		metric=$(kubectl get prometheusrule bank-backup -o 'jsonpath={..expr}' | sed 's/.*absent(//; s/{.*//')
		backup=$(kubectl get pods -l app.kubernetes.io/component=backup,app.kubernetes.io/instance=bank -o 'jsonpath={..podIP}:{..containerPort}')
		curl --fail "http://$backup/metrics" | grep "^$metric "`)
}

func (c *cluster) startObjectStore(t *testing.T) {
	const keys = "AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=secret"
	c.run(t, `
		mkdir objects
		`+keys+` weed server -s3 -ip 192.0.2.1 -dir objects -master.volumeSizeLimitMB 16 -volume.max 100 \
			-volume.minFreeSpace 0 -master.telemetry=false -filer.localSocket /run/filer.sock -s3.localSocket /run/s3.sock &>logs/weed &
		kubectl create serviceaccount bank-backup
		kubectl create secret generic bank-aws --from-literal credentials=$'[default]\naws_access_key_id=test\naws_secret_access_key=secret'
		kubectl create secret generic bank-s3 --from-literal AWS_ENDPOINT_URL=http://192.0.2.1:8333`)
	c.await(t, "curl --fail --aws-sigv4 aws:amz:us-east-1:s3 -u test:secret -X PUT http://192.0.2.1:8333/backups")
}

// restoreBackup runs the restore guide once the backup has every write so far, and waits for the new cluster's backup.
func (c *cluster) restoreBackup(t *testing.T, release, url string) {
	backup := "deployment/" + release + "-backup"
	c.exec(t, backup, fmt.Sprintf(`
		age=$(($(date +%%s) - %d))
		[ $age -gt 0 ]
		connect backup verify %s --max-age ${age}s`, time.Now().Add(5*time.Second).Unix(), url))
	for _, block := range guidetest.Blocks(t, restoreGuide, "sh", "queue", release, "/data/backup", url)[:2] { // the third resumes effects
		c.run(t, block)
	}
	c.exec(t, backup, "connect backup verify "+url+"-2 --max-age 10s")
}

// build is like run, but has no time limit, because compilation can be slow.
func (c *cluster) build(t *testing.T, script string) {
	t.Helper()
	if err := c.try(script); err != nil {
		t.Fatal(err)
	}
}

func (c *cluster) upgrade(t *testing.T, release, values string) {
	t.Helper()
	c.run(t, "helm upgrade "+release+` "$CHART" --reuse-values --wait --set `+values)
}

func (c *cluster) restartMembers(t *testing.T, release string) {
	t.Helper()
	pods := "pods -l app.kubernetes.io/component=node,app.kubernetes.io/instance=" + release
	list := "kubectl get " + pods + ` -o 'jsonpath={range .items[*]}{.metadata.uid}{"\n"}{end}'`
	// Wait by UID. A rolling update may replace a pod meanwhile, and kubectl could then wait for the new pod of the same name.
	c.run(t, list+" >old-pods\nkubectl delete --ignore-not-found --wait=false "+pods)
	c.await(t, list+" >current-pods\n! grep -Ff old-pods current-pods")
}

// wantVoters waits for a healthy cluster, whose members must be the voters 1 to n.
func (c *cluster) wantVoters(t *testing.T, release string, n int) {
	t.Helper()
	c.run(t, "kubectl rollout status statefulset/"+release)
	c.run(t, "kubectl rollout status deployment/"+release+"-admin")
	c.exec(t, release+"-1", "connect status --settled")
	out := c.exec(t, release+"-1", "connect member list --current --json")
	var m admin.Membership
	err := json.Unmarshal([]byte(out), &m)
	hasSurplus := slices.ContainsFunc(m.Voters, func(v admin.Member) bool { return v.ID > uint64(n) })
	if err != nil || len(m.Voters) != n || len(m.Learners) > 0 || hasSurplus {
		t.Fatalf("got %s, want %d voters: %v", out, n, err)
	}
}
