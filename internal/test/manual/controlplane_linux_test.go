package manual_test

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/guidetest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// cluster is a Kubernetes cluster with a real control plane. kubelet_linux_test.go runs its pods.
// It requires private network, mount and PID namespaces, so its addresses are fixed and its processes end with the test.
type cluster struct {
	dir   string
	token string
}

// unverified skips certificate verification, as the kubelet's probes do.
var unverified = &http.Client{Timeout: waittest.Timeout,
	Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}

func startCluster(t *testing.T, dir string) *cluster {
	c := &cluster{dir: dir, token: rand.Text()}
	t.Setenv("KUBECONFIG", filepath.Join(dir, "kubeconfig"))
	t.Setenv("KUBECACHEDIR", filepath.Join(dir, "cache"))
	t.Setenv("IMAGES", filepath.Join(dir, "images"))
	t.Setenv("EXEC", filepath.Join(dir, "exec"))
	t.Setenv("TOKEN", c.token)
	t.Setenv("no_proxy", "*")
	t.Setenv("NO_PROXY", "*")
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := exec.Command("sh", "-c", `tail -n 15 "$0"/logs/* | cut -c 1-400`, dir).CombinedOutput()
			t.Logf("%s\n%s", c.summary(), out)
		}
	})
	c.run(t, `
		mkdir exec logs && touch hosts
		mount --bind hosts /etc/hosts
		mount --bind /dev/null /etc/resolv.conf
		mount -t tmpfs tmpfs /run
		ip link set lo up
		ip link add pods address 02:00:00:00:00:01 type bridge
		ip address add 192.0.2.1/24 dev pods
		ip link set pods up

		openssl genrsa -out accounts.key
		echo "$TOKEN,admin,admin,system:masters" >tokens.csv
		etcd --data-dir etcd --unsafe-no-fsync --listen-client-urls http://127.0.0.1:2379 \
			--advertise-client-urls http://127.0.0.1:2379 --listen-peer-urls http://127.0.0.1:2380 &>logs/etcd &
		kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 192.0.2.1 \
			--cert-dir . --token-auth-file tokens.csv --authorization-mode RBAC --service-cluster-ip-range 198.51.100.0/24 \
			--service-account-issuer test --service-account-key-file accounts.key \
			--service-account-signing-key-file accounts.key &>logs/kube-apiserver &
		kubectl config set-cluster test --server https://127.0.0.1:6443 --certificate-authority apiserver.crt
		kubectl config set-credentials test --token "$TOKEN"
		kubectl config set-context test --cluster test --user test
		kubectl config use-context test`)
	c.await(t, "kubectl get --raw /readyz && kubectl get namespace default")
	c.run(t, `
		kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --use-service-account-credentials --controllers \
			statefulset,deployment,replicaset,job,endpoint,disruption,serviceaccount,garbagecollector,pvc-protection \
			&>logs/kube-controller-manager &
		kubectl label namespace default pod-security.kubernetes.io/enforce=restricted
		kubectl apply -f "$ROOT/internal/test/manual/testdata/kubernetes/podmonitor.yaml"`)
	c.startKubelet(t)
	return c
}

// run runs a script that must succeed.
func (c *cluster) run(t *testing.T, script string) string {
	t.Helper()
	return strings.TrimSpace(guidetest.Run(t, c.dir, script))
}

// try runs a script. Its error includes the output.
func (c *cluster) try(script string) error {
	cmd := exec.Command("bash", "-e", "-o", "pipefail", "-c", script)
	cmd.Dir = c.dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", script, err, out)
	}
	return nil
}

// rejects runs a script that must fail, and print reason.
func (c *cluster) rejects(t *testing.T, script, reason string) {
	t.Helper()
	if out := c.run(t, "! "+script); !strings.Contains(out, reason) {
		t.Fatalf("%s: got %s, want %q", script, out, reason)
	}
}

// await repeats a script until it succeeds.
func (c *cluster) await(t *testing.T, script string) {
	t.Helper()
	eventually(t, func() error { return c.try(script) })
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	deadline := time.Now().Add(waittest.Max)
	for retry := time.Tick(time.Second); ; <-retry {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

func (c *cluster) summary() []byte {
	out, _ := exec.Command("kubectl", "get", "pods,jobs,statefulsets").CombinedOutput()
	return out
}

// api sends a request for a core resource of the default namespace. It decodes the response into result, unless that is nil.
func (c *cluster) api(method, path, body string, result any) error {
	return call(unverified, c.token, method, "https://127.0.0.1:6443/api/v1/namespaces/default/"+path, body, result)
}

func call(client *http.Client, token, method, url, body string, result any) error {
	request, err := http.NewRequest(method, url, strings.NewReader(body))
	if err != nil {
		return err
	}
	if token != "" {
		request.Header.Set("Authorization", "Bearer "+token)
	}
	if method == http.MethodPatch {
		request.Header.Set("Content-Type", "application/merge-patch+json")
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	if response.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s: %s", method, url, response.Status, bytes.TrimSpace(data))
	}
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(data, result)
}

// publishHosts stands in for cluster DNS. It lists the endpoints of all Services in the hosts file.
func (c *cluster) publishHosts() error {
	var endpoints struct {
		Items []struct {
			Metadata struct{ Name string }
			Subsets  []struct {
				Addresses []struct{ IP, Hostname string }
			}
		}
	}
	if err := c.api("GET", "endpoints", "", &endpoints); err != nil {
		return err
	}
	hosts := "127.0.0.1 localhost\n"
	for _, service := range endpoints.Items {
		for _, subset := range service.Subsets {
			for _, a := range subset.Addresses {
				hosts += fmt.Sprintf("%s %s.default.svc\n", a.IP, strings.TrimPrefix(a.Hostname+"."+service.Metadata.Name, "."))
			}
		}
	}
	// The file is bind-mounted, so it cannot be replaced. Padding avoids a truncation, which readers would see.
	file, err := os.OpenFile(filepath.Join(c.dir, "hosts"), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = fmt.Fprintf(file, "%-4095s\n", hosts)
	return err
}
