package e2e

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"testing"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/kubernetes"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	typedv1 "k8s.io/client-go/kubernetes/typed/core/v1"
)

// api is the client interface through which TestCompare measures a store.
type api interface {
	// write updates an object if its revision matches, or creates the object if revision is 0. It returns the new revision.
	write(ctx context.Context, name string, revision int64) (int64, error)
	// list reads all objects in pages, and returns their number.
	list(ctx context.Context) (int, error)
	// watch calls onEvent for each change after a revision, until ctx is done.
	watch(ctx context.Context, revision int64, onEvent func()) error
}

const (
	prefix   = "/registry/configmaps/default/"
	pageSize = 500 // as in kubectl
)

func randomValue() []byte {
	value := make([]byte, 1024)
	rand.Read(value)
	return value
}

// etcdAPI uses the client package that the API server uses, and so sends the same transactions.
type etcdAPI struct{ kubernetes.Client }

func openEtcdAPI(t *testing.T, s *store) api {
	return etcdAPI{kubernetes.Client{Client: dial(t, s.endpoints...)}}
}

// nodeAPI returns a client of one node.
func (s *store) nodeAPI(t *testing.T, i int) api {
	return etcdAPI{kubernetes.Client{Client: dial(t, s.endpoints[i])}}
}

func (a etcdAPI) write(ctx context.Context, name string, revision int64) (int64, error) {
	r, err := a.OptimisticPut(ctx, prefix+name, randomValue(), revision, kubernetes.PutOptions{GetOnFailure: revision != 0})
	if err == nil && !r.Succeeded {
		err = fmt.Errorf("%s does not have revision %d", name, revision)
	}
	return r.Revision, err
}

func (a etcdAPI) list(ctx context.Context) (count int, _ error) {
	options := kubernetes.ListOptions{Limit: pageSize}
	for {
		r, err := a.List(ctx, prefix, options)
		count += len(r.Kvs)
		if err != nil || r.Count <= pageSize {
			return count, err
		}
		options.Revision, options.Continue = r.Revision, string(r.Kvs[pageSize-1].Key)+"\x00"
	}
}

func (a etcdAPI) watch(ctx context.Context, revision int64, onEvent func()) (err error) {
	for r := range a.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithRev(revision+1)) {
		for range r.Events {
			onEvent()
		}
		err = r.Err()
	}
	return err
}

type kubeAPI struct{ typedv1.ConfigMapInterface }

func openKubeAPI(t *testing.T, s *store) api {
	client, _ := startAPIServer(t, s)
	return kubeAPI{client}
}

func (a kubeAPI) write(ctx context.Context, name string, revision int64) (_ int64, err error) {
	object := &corev1.ConfigMap{ObjectMeta: metav1.ObjectMeta{Name: name}, BinaryData: map[string][]byte{"value": randomValue()}}
	if revision == 0 {
		object, err = a.Create(ctx, object, metav1.CreateOptions{})
	} else {
		object.ResourceVersion = fmt.Sprint(revision)
		object, err = a.Update(ctx, object, metav1.UpdateOptions{})
	}
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(object.ResourceVersion, 10, 64)
}

func (a kubeAPI) list(ctx context.Context) (count int, _ error) {
	options := metav1.ListOptions{Limit: pageSize}
	for {
		r, err := a.List(ctx, options)
		count += len(r.Items)
		if err != nil || r.Continue == "" {
			return count, err
		}
		options.Continue = r.Continue
	}
}

func (a kubeAPI) watch(ctx context.Context, revision int64, onEvent func()) error {
	w, err := a.Watch(ctx, metav1.ListOptions{ResourceVersion: fmt.Sprint(revision)})
	if err != nil {
		return err
	}
	for range w.ResultChan() {
		onEvent()
	}
	return nil
}
