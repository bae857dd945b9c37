// Package webhooks delivers each tenant's events to its endpoints, in order. The tenant is the authenticated user and the shard key.
package webhooks

import (
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// Backlog limits each tenant's pending deliveries, retained results and dead letters.
const Backlog = 10_000

// State is the replicated state of one shard. The keys of the Maps and the topics of the Feeds are tenants.
type State struct {
	Endpoints     statemachine.Map[string, []string]
	LastEvent     statemachine.Map[string, uint64]
	Pending       statemachine.Outbox[Delivery]
	Results, Dead statemachine.Feed[Delivery]
}

// New returns an empty state.
func New() *State { return new(State) }

// Retain deletes the tenants that belong to other shards. Connect calls it to split a shard, and splits the Feeds itself.
func (s *State) Retain(owns func(tenant string) bool) {
	s.Endpoints.DeleteFunc(func(tenant string, _ []string) bool { return !owns(tenant) })
	s.LastEvent.DeleteFunc(func(tenant string, _ uint64) bool { return !owns(tenant) })
	s.Pending.DeleteFunc(func(_ string, d Delivery) bool { return !owns(d.Tenant) })
}

// Delivery is one event for one endpoint. Error is set once the delivery has failed permanently.
type Delivery struct {
	Event                    uint64
	Tenant, URL, Body, Error string
}

// RegisterArgs replaces the tenant's endpoints, and discards the pending deliveries of those that it removes.
type RegisterArgs struct {
	Tenant    string `connect:"user"`
	Endpoints []string
}

func (s *State) register(m statemachine.Meta, a RegisterArgs) (struct{}, error) {
	isRemoved := func(endpoint string) bool { return !slices.Contains(a.Endpoints, endpoint) }
	if m.Version >= 2 && s.Pending.TenantLen(a.Tenant) > 0 && slices.ContainsFunc(s.Endpoints.At(a.Tenant), isRemoved) {
		s.Pending.DeleteFunc(func(_ string, d Delivery) bool { return d.Tenant == a.Tenant && isRemoved(d.URL) })
	}
	s.Endpoints.Set(a.Tenant, slices.Compact(slices.Sorted(slices.Values(a.Endpoints))))
	return struct{}{}, nil
}

// discardUnregistered deletes the deliveries that version 1 left pending when their endpoints were removed.
func (s *State) discardUnregistered(statemachine.Meta) error {
	s.Pending.DeleteFunc(func(_ string, d Delivery) bool { return !slices.Contains(s.Endpoints.At(d.Tenant), d.URL) })
	return nil
}

// Validate rejects invalid endpoints before they enter the log.
func (a RegisterArgs) Validate() error {
	for i, endpoint := range a.Endpoints {
		u, err := url.Parse(endpoint)
		isHTTP := err == nil && u.Host != "" && slices.Contains([]string{"http", "https"}, u.Scheme)
		if !isHTTP || len(endpoint) > 2048 || i >= 200 {
			return fmt.Errorf("endpoint %d: want at most 200 http or https URLs of up to 2,048 bytes", i+1)
		}
	}
	return nil
}

// PublishArgs sends an event to all the tenant's endpoints.
type PublishArgs struct {
	Tenant string `connect:"user"`
	Body   string
}

// publish returns the number of the event. Connect deduplicates retries by idempotency key or session.
func (s *State) publish(m statemachine.Meta, a PublishArgs) (uint64, error) {
	if len(a.Body) > 8<<10 {
		return 0, ErrSize
	}
	if s.isFull(a.Tenant) {
		return 0, ErrBacklog
	}
	event := s.LastEvent.At(a.Tenant) + 1
	s.LastEvent.Set(a.Tenant, event)
	for _, endpoint := range s.Endpoints.At(a.Tenant) {
		s.Pending.Add(m, Delivery{Event: event, Tenant: a.Tenant, URL: endpoint, Body: a.Body})
	}
	return event, nil
}

func (s *State) isFull(tenant string) bool {
	return s.Pending.Full() || s.Pending.TenantLen(tenant) >= Backlog
}

// record stores the result of a delivery. A rejected or abandoned delivery also becomes a dead letter.
func (s *State) record(m statemachine.Meta, d Delivery, _ struct{}, err error) {
	if err != nil {
		d.Error = err.Error()
		s.Dead.Append(m, d.Tenant, d, statemachine.Retention{Count: Backlog})
	}
	s.Results.Append(m, d.Tenant, d, statemachine.Retention{Count: Backlog})
}

// ReplayArgs queues the tenant's dead letters again, oldest first, until its backlog is full.
type ReplayArgs struct {
	Tenant string `connect:"user"`
}

func (s *State) replay(m statemachine.Meta, a ReplayArgs) (queued int, _ error) {
	for offset, d := range s.Dead.From(a.Tenant, 0) {
		if s.isFull(a.Tenant) {
			break
		}
		s.Dead.Trim(a.Tenant, offset)
		if slices.Contains(s.Endpoints.At(a.Tenant), d.URL) {
			d.Error = ""
			s.Pending.Add(m, d)
			queued++
		}
	}
	return queued, nil
}

func ownTopic(_ *State, a statemachine.FeedArgs) error {
	if a.Topic != a.User {
		return ErrTopic
	}
	return nil
}

// The commands, the feeds, the effect, the version and the errors of the service.
var (
	Register = statemachine.Write("register", (*State).register).Key("Tenant")
	Publish  = statemachine.Write("publish", (*State).publish).Key("Tenant")
	Replay   = statemachine.Write("replay", (*State).replay).Key("Tenant")
	Results  = statemachine.ReadFeed("results", func(s *State) *statemachine.Feed[Delivery] { return &s.Results }).Authorize(ownTopic)
	Dead     = statemachine.ReadFeed("dead", func(s *State) *statemachine.Feed[Delivery] { return &s.Dead }).Authorize(ownTopic)

	Deliver = statemachine.Effect("deliver", func(s *State) *statemachine.Outbox[Delivery] { return &s.Pending }, (*State).record).
		Tenant(func(d Delivery) string { return d.Tenant }).
		OrderBy(func(d Delivery) string { return d.URL }).
		Backoff(200*time.Millisecond, 10*time.Minute).MaxAge(24 * time.Hour).Cancelable()

	Version2 = statemachine.Upgrade(2, (*State).discardUnregistered)

	ErrSize    = statemachine.NewError("SIZE", "the body exceeds 8 KiB")
	ErrBacklog = statemachine.NewError("BACKLOG", "too many deliveries are pending")
	ErrTopic   = statemachine.NewError("TOPIC", "the topic must be your user name")
)
