// Package e2e runs kube-apiserver on real processes of kubestore and etcd. See apiserver.sh.
package e2e

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	typedv1 "k8s.io/client-go/kubernetes/typed/core/v1"
	"k8s.io/client-go/rest"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

var enabled = flag.Bool("kubernetes", false, "run the tests, which need kube-apiserver and kubectl")

func TestMain(m *testing.M) {
	flag.Parse()
	if *enabled {
		proctest.Main(m)
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func await(t *testing.T, try func() error) {
	t.Helper()
	check(t, harness.Poll(t.Context(), 3*time.Minute, try))
}

// spawn starts a process that ends with the test, and returns it with the path of its output.
func spawn(t *testing.T, args ...string) (*harness.Process, string) {
	log := filepath.Join(t.TempDir(), "log")
	p, err := harness.Start(exec.Command(args[0], args[1:]...), log, nil)
	check(t, err)
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("%s\n%s", args, harness.Tail(log, 10))
		}
	})
	return p, log
}

func requireRunning(t *testing.T, p *harness.Process) {
	t.Helper()
	if !p.Running() {
		t.Fatalf("the process exited with code %d", p.Wait())
	}
}

func portOf(address string) string { return address[strings.LastIndex(address, ":")+1:] }

func dial(t *testing.T, endpoints ...string) *clientv3.Client {
	c, err := clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// store is three processes that serve the etcd API.
type store struct {
	endpoints []string
	commands  [3][]string
	processes [3]*harness.Process
	isLeader  func(i int) bool
	// config is kubestore's cluster file, and data has a directory for each node ID.
	config, data string
}

func startKubestore(t *testing.T) *store {
	binary, file := proctest.Build(t, ".."), filepath.Join(t.TempDir(), "cluster.toml")
	s := &store{endpoints: porttest.Addresses(t, 3), config: file, data: t.TempDir()}
	var members []harness.Member
	for i := range s.commands {
		id, a := uint64(i+1), porttest.Addresses(t, 3)
		members = append(members, harness.Member{ID: id, Peer: a[0], Client: a[1], Admin: a[2]})
		args := harness.NodeArgs(file, id, filepath.Join(s.data, fmt.Sprint(id)))
		s.commands[i] = append([]string{binary, "-etcd-port", portOf(s.endpoints[i])}, args...)
	}
	check(t, harness.WriteConfig(file, "kubestore", members, "[limits]\ncommand = \"2MiB\"\nentry = \"2MiB\"\n"))
	s.isLeader = func(i int) bool {
		var status proctest.Status
		err := harness.AdminClient{Address: members[i].Admin, Timeout: time.Minute}.GetJSON(t.Context(), "/status", &status)
		return err == nil && status.Role == "leader"
	}
	s.start(t, 0, 1, 2)
	return s
}

func startEtcd(t *testing.T) *store {
	binary, peers := proctest.Build(t, "go.etcd.io/etcd/server/v3"), porttest.Addresses(t, 3)
	s := &store{endpoints: porttest.Addresses(t, 3)}
	for i := range s.commands {
		client, peer := "http://"+s.endpoints[i], "http://"+peers[i]
		s.commands[i] = []string{binary, "--name", fmt.Sprint(i), "--data-dir", t.TempDir(), "--log-level", "error",
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer,
			"--initial-cluster", fmt.Sprintf("0=http://%s,1=http://%s,2=http://%s", peers[0], peers[1], peers[2])}
	}
	s.start(t, 0, 1, 2)
	c := dial(t, s.endpoints...)
	s.isLeader = func(i int) bool {
		status, err := c.Status(t.Context(), s.endpoints[i])
		return err == nil && status.Leader == status.Header.MemberId
	}
	return s
}

// start starts nodes, and waits until they serve linearizable reads.
func (s *store) start(t *testing.T, nodes ...int) {
	for _, i := range nodes {
		s.processes[i], _ = spawn(t, s.commands[i]...)
	}
	for _, i := range nodes {
		c := dial(t, s.endpoints[i])
		await(t, func() error {
			requireRunning(t, s.processes[i])
			c.ActiveConnection().ResetConnectBackoff()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			_, err := c.Get(ctx, "ready")
			return err
		})
	}
}

func (s *store) leader(t *testing.T) (leader int) {
	await(t, func() error {
		for leader = range s.processes {
			if s.isLeader(leader) {
				return nil
			}
		}
		return errors.New("no leader")
	})
	return leader
}

// startAPIServer returns a client for the namespace "default", and the start of a kubectl command line.
func startAPIServer(t *testing.T, s *store, flags ...string) (_ typedv1.ConfigMapInterface, kubectl []string) {
	dir, address, token := t.TempDir(), porttest.Address(t), rand.Text()
	file := func(name string, data []byte) string {
		check(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		return filepath.Join(dir, name)
	}
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	check(t, err)
	keyFile := file("key", pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)}))
	p, _ := spawn(t, append([]string{"kube-apiserver", "--etcd-servers=http://" + strings.Join(s.endpoints, ",http://"),
		"--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--secure-port=" + portOf(address), "--cert-dir=" + dir,
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.0.0.0/24", "--service-account-issuer=https://" + address,
		"--service-account-key-file=" + keyFile, "--service-account-signing-key-file=" + keyFile,
		"--token-auth-file=" + file("tokens", []byte(token+",admin,1,system:masters"))}, flags...)...)

	config := &rest.Config{Host: "https://" + address, BearerToken: token, QPS: -1}
	config.CAFile = filepath.Join(dir, "apiserver.crt")
	var core *typedv1.CoreV1Client
	await(t, func() (err error) {
		requireRunning(t, p)
		if _, err = os.Stat(filepath.Join(dir, "apiserver.key")); err == nil { // written after the certificate
			core, err = typedv1.NewForConfig(config)
		}
		return err
	})
	await(t, func() error {
		requireRunning(t, p)
		_, err := core.Namespaces().Get(t.Context(), "default", metav1.GetOptions{})
		return err
	})
	await(t, func() error { return core.RESTClient().Get().AbsPath("/readyz").Do(t.Context()).Error() })
	return core.ConfigMaps("default"), []string{"kubectl", "--kubeconfig=" + file("kubeconfig", nil), "--cache-dir=" + dir,
		"--server=" + config.Host, "--certificate-authority=" + config.CAFile, "--token=" + token, "--namespace=default"}
}
