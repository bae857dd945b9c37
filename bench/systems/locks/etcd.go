package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
)

// sessionSeconds is the duration of the leases in example/lock.
const sessionSeconds = 10

// startEtcd runs the installed etcd. A client keeps one session for all its locks.
func startEtcd(ctx context.Context, group *servers.Group) (func() (locker, error), error) {
	addresses, err := servers.Addresses(6)
	if err != nil {
		return nil, err
	}
	clients, peers := addresses[:3], addresses[3:]
	var members []string
	for i, peer := range peers {
		members = append(members, fmt.Sprintf("%d=http://%s", i+1, peer))
	}
	for i := range members {
		name, client, peer := fmt.Sprint(i+1), "http://"+clients[i], "http://"+peers[i]
		if err := group.Start(name, "etcd", "--name", name, "--data-dir", name, "--log-level", "error",
			"--initial-cluster", strings.Join(members, ","), "--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer); err != nil {
			return nil, err
		}
	}

	var leader string
	err = trial.Await(ctx, "no leader of etcd", func(ctx context.Context) (err error) {
		for _, leader = range clients {
			if err = checkLeads(ctx, leader); err == nil {
				break
			}
		}
		return err
	})
	return func() (locker, error) { return dialMutex(leader) }, err
}

func dialEtcd(address string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: []string{address}, Logger: zap.NewNop()})
}

// checkLeads returns an error unless an address belongs to the leader.
func checkLeads(ctx context.Context, address string) error {
	c, err := dialEtcd(address)
	if err != nil {
		return err
	}
	defer c.Close()

	status, err := c.Status(ctx, address)
	if err == nil && status.Leader != status.Header.MemberId {
		return errors.New("the member does not lead")
	}
	return err
}

func dialMutex(address string) (locker, error) {
	c, err := dialEtcd(address)
	if err != nil {
		return locker{}, err
	}
	session, err := concurrency.NewSession(c, concurrency.WithTTL(sessionSeconds))
	if err != nil {
		return locker{}, errors.Join(err, c.Close())
	}

	mutex := concurrency.NewMutex(session, "door")
	return locker{c, func(ctx context.Context) (func() error, error) {
		return func() error { return mutex.Unlock(c.Ctx()) }, mutex.Lock(ctx)
	}}, nil
}
