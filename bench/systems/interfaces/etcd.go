package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
)

// etcd is a cluster of three members. All clients use the JSON gateway of the leader.
type etcd struct {
	site
	address string
}

func (e *etcd) start(ctx context.Context) error {
	addresses, err := servers.Addresses(6)
	if err != nil {
		return err
	}
	clients, peers := addresses[:3], addresses[3:]
	members := joinRange(0, 3, func(i int) string { return fmt.Sprintf("%d=http://%s", i+1, peers[i]) })

	for i := range 3 {
		name, client, peer := fmt.Sprint(i+1), e.web.scheme+"://"+clients[i], "http://"+peers[i]
		args := []string{"--name", name, "--data-dir", name, "--initial-cluster", members, "--log-level", "error",
			"--listen-client-urls", client, "--advertise-client-urls", client,
			"--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer}
		if *hasTLS {
			args = append(args, "--cert-file", name+".crt", "--key-file", name+".key")
		}
		if err := e.Start(name, "etcd", args...); err != nil {
			return err
		}
	}

	return trial.Await(ctx, "no leader of etcd", func(ctx context.Context) (err error) {
		for _, e.address = range clients {
			if err = e.checkLeads(ctx); err == nil {
				break
			}
		}
		return err
	})
}

// checkLeads returns an error unless e.address belongs to the leader.
func (e *etcd) checkLeads(ctx context.Context) error {
	body, err := e.web.open(ctx, http.MethodPost, e.address+"/v3/maintenance/status", "{}", nil)
	if err != nil {
		return err
	}
	defer body.Close()

	var status struct {
		Leader string
		Header struct {
			Member string `json:"member_id"`
		}
	}
	if err := json.NewDecoder(body).Decode(&status); err != nil {
		return err
	}
	if status.Leader != status.Header.Member {
		return errors.New("the member does not lead")
	}
	return nil
}

func encode(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

func putRequest(n int) string {
	return strings.Join([]string{`{"key":"`, encode(orderID(n)), `","value":"`, encode(orderJSON(n)), `"}`}, "")
}

func (e *etcd) put(ctx context.Context, n int, _ string) error {
	_, err := e.web.post(ctx, e.address+"/v3/kv/put", putRequest(n), nil)
	return err
}

func (e *etcd) fill(ctx context.Context, count int) error {
	const operationsMax = 128 // etcd's limit for a transaction
	var writers errgroup.Group
	writers.SetLimit(8)
	for from := 0; from < count; from += operationsMax {
		writers.Go(func() error {
			puts := joinRange(from, min(from+operationsMax, count), func(n int) string { return `{"request_put":` + putRequest(n) + "}" })
			_, err := e.web.post(ctx, e.address+"/v3/kv/txn", `{"success":[`+puts+"]}", nil)
			return err
		})
	}
	return writers.Wait()
}

func (e *etcd) page(ctx context.Context) (int64, error) {
	request := fmt.Sprintf(`{"key":%q,"range_end":%q}`, encode(orderID(0)), encode(orderID(pageRows)))
	return e.web.post(ctx, e.address+"/v3/kv/range", request, nil)
}

func (e *etcd) operate(ctx context.Context, rows int, outcome *trial.Outcome) error {
	if err := e.load(ctx, e, rows); err != nil {
		return err
	}
	return e.time(ctx, outcome, trial.ListTime, rows,
		"etcdctl", "--endpoints", e.address, "--command-timeout", "1m", "get", "--prefix", "order-")
}
