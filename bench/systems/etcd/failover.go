package main

import (
	"context"
	"errors"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/connectraft/connect/bench/report"
	"github.com/connectraft/connect/bench/trial"
)

// Leader implements [trial.Cluster]. A member is healthy if it serves a linearizable read.
func (c *cluster) Leader(ctx context.Context) (int, error) {
	leader := -1
	for i, url := range c.urls {
		err := withClient(ctx, url, func(ctx context.Context, client *clientv3.Client) error {
			if _, err := client.Get(ctx, "key"); err != nil {
				return err
			}
			status, err := client.Status(ctx, url)
			if err == nil && status.Leader == status.Header.MemberId {
				leader = i
			}
			return err
		})
		if err != nil {
			return 0, err
		}
	}
	if leader < 0 {
		return 0, errors.New("no member leads")
	}
	return leader, nil
}

// Probes implements [trial.Cluster]. The client distributes its writes over all members. HTTP uses a surviving member.
func (c *cluster) Probes(ctx context.Context, row trial.Row, leader int) ([]trial.Probe, error) {
	if row.Name == report.FailoverRow(row.Failure, report.HTTPWrites) {
		url := c.urls[(leader+1)%len(c.urls)] + "/v3/kv/put"
		put := func(ctx context.Context) error { return trial.Post(ctx, url, `{"key":"aHR0cA=="}`, nil) }
		return []trial.Probe{put}, trial.Await(ctx, "the probe fails on a healthy cluster", put)
	}
	client, err := dial(slices.Clone(c.urls)...)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = client.Close() })
	put := func(ctx context.Context) error {
		_, err := client.Put(ctx, "key", "value")
		return err
	}
	return []trial.Probe{put}, trial.Await(ctx, "the probe fails on a healthy cluster", put)
}
