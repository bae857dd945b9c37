package manual_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/connectraft/connect/statemachine"
)

// This file holds a wrong and a right example for each rule of state-rules.md. The test after each pair
// shows that the wrong example fails as the page describes, and that the right one does not.

// replica is a [statemachine.Caller] that applies each write with the same Meta, like the commands of one log entry.
type replica struct{ statemachine.Machine }

func newReplica[S any](t *testing.T, newState func() *S, declarations ...statemachine.On[*S]) replica {
	t.Helper()
	machine, err := statemachine.NewMachine(newState, append(declarations, emptyRead[S]())...)
	if err != nil {
		t.Fatal(err)
	}
	return replica{machine}
}

// emptyRead is for the examples without commands, because a service needs at least one.
func emptyRead[S any]() statemachine.On[*S] {
	return statemachine.Read("empty", func(*S, int) (int, error) { return 0, nil })
}

func (r replica) Call(_ context.Context, request statemachine.Request) ([]byte, error) {
	return r.Apply(entryMeta, request.Command)
}

var entryMeta = statemachine.Meta{Index: 7, Time: time.Date(2026, 2, 28, 15, 0, 0, 0, time.UTC), Version: 1}

// restart returns the state of a program that has loaded a snapshot of old.
func restart[Old, New any](t *testing.T, old *Old, newState func() *New) (restored *New) {
	t.Helper()
	var snapshot bytes.Buffer
	if err := newReplica(t, func() *Old { return old }).Snapshot(&snapshot); err != nil {
		t.Fatal(err)
	}
	restarted := newReplica(t, func() *New {
		restored = newState()
		return restored
	})
	if err := restarted.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	return restored
}

func zeroState[S any]() *S { return new(S) }

// compareExamples fails the test unless a property holds for the right example only.
func compareExamples(t *testing.T, property string, holdsForWrong, holdsForRight bool) {
	t.Helper()
	if holdsForWrong || !holdsForRight {
		t.Errorf("%s: %t for the wrong example and %t for the right one, want false and true", property, holdsForWrong, holdsForRight)
	}
}

type Leases struct {
	Until statemachine.Map[string, time.Time]
}

// Wrong: each replica, and each replay, stores a different deadline.
func (s *Leases) renewWrong(_ statemachine.Meta, name string) (time.Time, error) {
	s.Until.Set(name, time.Now().Add(time.Minute))
	return s.Until.At(name), nil
}

// Right: meta.Time comes from the log.
func (s *Leases) renew(meta statemachine.Meta, name string) (time.Time, error) {
	s.Until.Set(name, meta.Time.Add(time.Minute))
	return s.Until.At(name), nil
}

func TestRuleOfTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		replays := func(renew func(*Leases, statemachine.Meta, string) (time.Time, error)) bool {
			first, _ := renew(new(Leases), entryMeta, "ann")
			time.Sleep(time.Second)
			second, _ := renew(new(Leases), entryMeta, "ann")
			return first.Equal(second)
		}
		compareExamples(t, "a replay has the same deadline", replays((*Leases).renewWrong), replays((*Leases).renew))
	})
}

type Workers struct{ Jobs map[string]string } // by worker; "" if the worker is idle

// Wrong: if several workers are idle, each replica may choose a different one.
func (s *Workers) assignWrong(_ statemachine.Meta, job string) (string, error) {
	for worker := range s.Jobs {
		if s.Jobs[worker] == "" {
			s.Jobs[worker] = job
			return worker, nil
		}
	}
	return "", ErrFull
}

// Right: every replica chooses the first idle worker in alphabetical order.
func (s *Workers) assign(_ statemachine.Meta, job string) (string, error) {
	for _, worker := range slices.Sorted(maps.Keys(s.Jobs)) {
		if s.Jobs[worker] == "" {
			s.Jobs[worker] = job
			return worker, nil
		}
	}
	return "", ErrFull
}

func TestRuleOfMapOrder(t *testing.T) {
	agrees := func(assign func(*Workers, statemachine.Meta, string) (string, error)) bool {
		chosen := map[string]bool{}
		for range 1000 {
			worker, _ := assign(&Workers{map[string]string{"a": "", "b": "", "c": "", "d": ""}}, entryMeta, "job")
			chosen[worker] = true
		}
		return len(chosen) == 1
	}
	compareExamples(t, "all replicas choose one worker", agrees((*Workers).assignWrong), agrees((*Workers).assign))
}

type Orders struct {
	Items  statemachine.Map[uint64, string]
	LastID uint64
}

// Wrong: the second order of a log entry overwrites the first.
func (s *Orders) placeWrong(meta statemachine.Meta, item string) (uint64, error) {
	s.Items.Set(meta.Index, item)
	return meta.Index, nil
}

// Right: the counter is part of the state, so it is the same on every replica.
func (s *Orders) place(_ statemachine.Meta, item string) (uint64, error) {
	s.LastID++
	s.Items.Set(s.LastID, item)
	return s.LastID, nil
}

func TestRuleOfIDs(t *testing.T) {
	keepsBoth := func(place func(*Orders, statemachine.Meta, string) (uint64, error)) bool {
		var s Orders
		_, _ = place(&s, entryMeta, "tea")
		_, _ = place(&s, entryMeta, "milk")
		return s.Items.Len() == 2
	}
	compareExamples(t, "both orders are stored", keepsBoth((*Orders).placeWrong), keepsBoth((*Orders).place))
}

type Savings struct{ Cents int64 }

// Wrong: math.Pow may round differently on another processor, and the replicas then differ by a cent.
func (s *Savings) addInterestWrong(_ statemachine.Meta, years uint8) (int64, error) {
	s.Cents = int64(float64(s.Cents) * math.Pow(1.15, float64(years)))
	return s.Cents, nil
}

// Right: integer arithmetic has the same result on every processor.
func (s *Savings) addInterest(_ statemachine.Meta, years uint8) (int64, error) {
	for range years {
		s.Cents += s.Cents * 15 / 100
	}
	return s.Cents, nil
}

// One host cannot show a difference between processors, so this test shows only that the wrong example depends on rounding.
func TestRuleOfRounding(t *testing.T) {
	isExact := func(addInterest func(*Savings, statemachine.Meta, uint8) (int64, error)) bool {
		cents, _ := addInterest(&Savings{Cents: 100}, entryMeta, 1)
		return cents == 115
	}
	compareExamples(t, "the result is exact", isExact((*Savings).addInterestWrong), isExact((*Savings).addInterest))
}

type Cache struct {
	Values statemachine.Map[string, string]
	Hits   statemachine.Map[string, int] // a write evicts the key with the fewest hits
}

// Wrong: only the node that serves this read counts the hit.
func (s *Cache) getWrong(key string) (string, error) {
	s.Hits.Set(key, s.Hits.At(key)+1)
	return s.Values.At(key), nil
}

// Right: the read changes nothing. A lookup that must count is a write.
func (s *Cache) get(key string) (string, error) { return s.Values.At(key), nil }

func (s *Cache) use(_ statemachine.Meta, key string) (string, error) {
	s.Hits.Set(key, s.Hits.At(key)+1)
	return s.Values.At(key), nil
}

func TestRuleOfReads(t *testing.T) {
	agrees := func(get func(*Cache, string) (string, error)) bool {
		var serving, other Cache
		_, _ = serving.use(entryMeta, "a")
		_, _ = other.use(entryMeta, "a")
		_, _ = get(&serving, "a")
		return serving.Hits.At("a") == other.Hits.At("a")
	}
	compareExamples(t, "the replicas are equal after a read", agrees((*Cache).getWrong), agrees((*Cache).get))
}

// Wrong: the result changes without a write, so a watcher never sees the lease expire.
func (s *Leases) isHeldWrong(name string) (bool, error) {
	return time.Now().Before(s.Until.At(name)), nil
}

// Right: the read returns the deadline, and the client compares it with its own clock.
func (s *Leases) deadline(name string) (time.Time, error) { return s.Until.At(name), nil }

func TestRuleOfClocksInReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Leases
		s.Until.Set("ann", time.Now().Add(time.Minute))
		wasHeld, _ := s.isHeldWrong("ann")
		oldDeadline, _ := s.deadline("ann")

		time.Sleep(time.Hour)
		isHeld, _ := s.isHeldWrong("ann")
		deadline, _ := s.deadline("ann")
		compareExamples(t, "the result is the same without a write", isHeld == wasHeld, deadline.Equal(oldDeadline))
	})
}

// Wrong: Connect can encode neither field, so the node does not start.
type ScoresWrong struct {
	points map[string]int
	Logger *slog.Logger
}

// Right: the data is exported, and the logger is outside the state.
type Scores struct{ Points map[string]int }

var logger *slog.Logger // main sets it before it calls server.Main

func TestRuleOfExportedFields(t *testing.T) {
	wrong := ScoresWrong{points: map[string]int{}, Logger: logger}
	compareExamples(t, "the state is accepted", isValidState(wrong), isValidState(Scores{}))
	if isValidState(struct{ Logger *slog.Logger }{logger}) {
		t.Error("a state with a logger is accepted")
	}
}

func isValidState[S any](state S) bool {
	_, err := statemachine.NewMachine(func() *S { return &state }, emptyRead[S]())
	return err == nil
}

type Visits struct{ Count int }

// Wrong: no snapshot contains this variable.
var visitCount int

func (s *Visits) addWrong(_ statemachine.Meta, n int) (int, error) {
	visitCount += n
	return visitCount, nil
}

// Right: the count is a field of the state.
func (s *Visits) add(_ statemachine.Meta, n int) (int, error) {
	s.Count += n
	return s.Count, nil
}

func TestRuleOfDataInTheState(t *testing.T) {
	survives := func(add func(*Visits, statemachine.Meta, int) (int, error)) bool {
		s := new(Visits)
		_, _ = add(s, entryMeta, 1)
		s, visitCount = restart(t, s, zeroState[Visits]), 0 // as in a new process
		count, _ := add(s, entryMeta, 1)
		return count == 2
	}
	compareExamples(t, "the count survives a restart", survives((*Visits).addWrong), survives((*Visits).add))
}

type Account struct{ Cents int }

// Each account is stored once, and the second Map holds its key.
type Bank struct {
	ByID      statemachine.Map[int, Account]
	IDByEmail statemachine.Map[string, int]
}

// Wrong: this changes only a copy, so the deposit is lost.
func (s *Bank) depositWrong(_ statemachine.Meta, id int) (int, error) {
	account := s.ByID.At(id)
	account.Cents += 100
	return account.Cents, nil
}

// Right: Set stores the changed copy.
func (s *Bank) deposit(_ statemachine.Meta, id int) (int, error) {
	account := s.ByID.At(id)
	account.Cents += 100
	s.ByID.Set(id, account)
	return account.Cents, nil
}

func TestRuleOfSharedValues(t *testing.T) {
	type bank struct {
		ByID    map[int]*Account
		ByEmail map[string]*Account
	}
	shared := new(Account)
	s := restart(t, &bank{map[int]*Account{1: shared}, map[string]*Account{"ann": shared}}, zeroState[bank])
	if s.ByID[1] != s.ByEmail["ann"] {
		t.Error("the restart has copied the account")
	}
}

func TestRuleOfCopies(t *testing.T) {
	isStored := func(deposit func(*Bank, statemachine.Meta, int) (int, error)) bool {
		var s Bank
		s.ByID.Set(1, Account{})
		_, _ = deposit(&s, entryMeta, 1)
		return s.ByID.At(1).Cents == 100
	}
	compareExamples(t, "the deposit is stored", isStored((*Bank).depositWrong), isStored((*Bank).deposit))
}

type Chat struct {
	Rooms statemachine.Map[string, Room]
}

type Room struct {
	Members statemachine.Map[string, bool]
}

// Wrong: room.Members is a copy of a Map, so the stored room may miss the new member.
func (s *Chat) joinWrong(_ statemachine.Meta, member string) (int, error) {
	room := s.Rooms.At("lobby")
	room.Members.Set(member, true)
	return room.Members.Len(), nil
}

// Right: the changed copy replaces the original.
func (s *Chat) join(_ statemachine.Meta, member string) (int, error) {
	room := s.Rooms.At("lobby")
	room.Members.Set(member, true)
	s.Rooms.Set("lobby", room)
	return room.Members.Len(), nil
}

func TestRuleOfNestedMaps(t *testing.T) {
	isStored := func(join func(*Chat, statemachine.Meta, string) (int, error)) bool {
		var s Chat
		s.Rooms.Set("lobby", Room{})
		_, _ = join(&s, entryMeta, "ann")
		room := s.Rooms.At("lobby")
		return room.Members.At("ann")
	}
	compareExamples(t, "the member is stored", isStored((*Chat).joinWrong), isStored((*Chat).join))
}

func TestRuleOfTimeZones(t *testing.T) {
	march := time.Date(2026, 3, 1, 0, 0, 0, 0, time.FixedZone("JST", 9*60*60))
	got := *restart(t, &[]time.Time{march, march.Local()}, zeroState[[]time.Time])
	if got[0].String() != march.String() || got[1] != march.UTC() {
		t.Errorf("got %v, want the zone and then UTC", got)
	}
}

type Queue struct{ Jobs []string }

func newQueue() *Queue { return &Queue{Jobs: make([]string, 0, 100)} }

// Wrong: after a restart, the capacity is no longer 100.
func (s *Queue) pushWrong(_ statemachine.Meta, job string) (int, error) {
	if len(s.Jobs) == cap(s.Jobs) {
		return 0, ErrFull
	}
	s.Jobs = append(s.Jobs, job)
	return len(s.Jobs), nil
}

// Right: the limit does not depend on how the slice was allocated.
func (s *Queue) push(_ statemachine.Meta, job string) (int, error) {
	if len(s.Jobs) >= 100 {
		return 0, ErrFull
	}
	s.Jobs = append(s.Jobs, job)
	return len(s.Jobs), nil
}

func TestRuleOfCapacity(t *testing.T) {
	keepsLimit := func(push func(*Queue, statemachine.Meta, string) (int, error)) bool {
		s := newQueue()
		_, _ = push(s, entryMeta, "job")
		s = restart(t, s, newQueue)
		for range 200 {
			_, _ = push(s, entryMeta, "job")
		}
		return len(s.Jobs) == 100
	}
	compareExamples(t, "a restarted queue takes 100 jobs", keepsLimit((*Queue).pushWrong), keepsLimit((*Queue).push))
}

type Hall struct{ Guests [100]string }

// Wrong: a client can send seat -1, and the write then panics on every replica.
type BookingWrong struct {
	Seat  int
	Guest string
}

func (s *Hall) bookWrong(_ statemachine.Meta, b BookingWrong) (int, error) {
	s.Guests[b.Seat] = b.Guest
	return b.Seat, nil
}

// Right: an invalid booking never enters the log.
type Booking struct {
	Seat  int
	Guest string
}

func (b Booking) Validate() error {
	if b.Seat < 0 || b.Seat >= 100 {
		return fmt.Errorf("seat %d does not exist", b.Seat)
	}
	return nil
}

func (s *Hall) book(_ statemachine.Meta, b Booking) (int, error) {
	s.Guests[b.Seat] = b.Guest
	return b.Seat, nil
}

func TestRuleOfValidation(t *testing.T) {
	wrong, right := statemachine.Write("wrong", (*Hall).bookWrong), statemachine.Write("right", (*Hall).book)
	isRejected := func(call func(replica) (int, error)) bool {
		defer func() { _ = recover() }() // a node would stop the group
		_, err := call(newReplica(t, zeroState[Hall], wrong, right))
		return err != nil
	}
	compareExamples(t, "seat -1 is rejected without a panic",
		isRejected(func(r replica) (int, error) { return wrong.Call(t.Context(), r, BookingWrong{Seat: -1}) }),
		isRejected(func(r replica) (int, error) { return right.Call(t.Context(), r, Booking{Seat: -1}) }))
}

// Wrong: the client receives the text, but errors.Is(err, ErrFullWrong) is false there.
var ErrFullWrong = errors.New("no capacity is left")

// Right: the response carries the code FULL, which errors.Is compares.
var ErrFull = statemachine.NewError("FULL", "no capacity is left")

func TestRuleOfErrorCodes(t *testing.T) {
	matches := func(declared error) bool {
		fail := statemachine.Write("fail", func(*Queue, statemachine.Meta, int) (int, error) { return 0, declared })
		_, err := fail.Call(t.Context(), newReplica(t, newQueue, fail), 0)
		return errors.Is(err, declared)
	}
	compareExamples(t, "the caller's error matches", matches(ErrFullWrong), matches(ErrFull))
}

type Wallets struct {
	Cents statemachine.Map[string, uint64]
}

type Transfer struct {
	From, To string
	Cents    uint64 // unsigned, so that a client cannot send a negative amount
}

var ErrFunds = statemachine.NewError("FUNDS", "the balance is too low")

// Wrong: the transfer fails, but the recipient keeps the money.
func (s *Wallets) transferWrong(_ statemachine.Meta, t Transfer) (uint64, error) {
	s.Cents.Set(t.To, s.Cents.At(t.To)+t.Cents)
	if s.Cents.At(t.From) < t.Cents {
		return 0, ErrFunds
	}
	s.Cents.Set(t.From, s.Cents.At(t.From)-t.Cents)
	return s.Cents.At(t.From), nil
}

// Right: the check comes before the first change.
func (s *Wallets) transfer(_ statemachine.Meta, t Transfer) (uint64, error) {
	if s.Cents.At(t.From) < t.Cents {
		return 0, ErrFunds
	}
	s.Cents.Set(t.To, s.Cents.At(t.To)+t.Cents)
	s.Cents.Set(t.From, s.Cents.At(t.From)-t.Cents)
	return s.Cents.At(t.From), nil
}

func TestRuleOfFailedWrites(t *testing.T) {
	type transferFunc = func(*Wallets, statemachine.Meta, Transfer) (uint64, error)
	changesNothing := func(transfer transferFunc, rules ...statemachine.On[*Wallets]) bool {
		s, write := new(Wallets), statemachine.Write("transfer", transfer)
		r := newReplica(t, func() *Wallets { return s }, append(rules, write)...)
		_, err := write.Call(t.Context(), r, Transfer{"ann", "bob", 5})
		return errors.Is(err, ErrFunds) && s.Cents.At("bob") == 0
	}
	compareExamples(t, "a failed transfer changes nothing", changesNothing((*Wallets).transferWrong), changesNothing((*Wallets).transfer))
	if !changesNothing((*Wallets).transferWrong, statemachine.Atomic[*Wallets]()) {
		t.Error("Atomic has not rolled back the wrong example")
	}
}

// Wrong: any client can stop all replicas, by naming an empty wallet.
func (s *Wallets) chargeWrong(_ statemachine.Meta, name string) (uint64, error) {
	if s.Cents.At(name) < 100 {
		return 0, statemachine.Fatal(ErrFunds)
	}
	s.Cents.Set(name, s.Cents.At(name)-100)
	return s.Cents.At(name), nil
}

// Right: every replica gets this error, so it is an ordinary response.
func (s *Wallets) charge(_ statemachine.Meta, name string) (uint64, error) {
	if s.Cents.At(name) < 100 {
		return 0, ErrFunds
	}
	s.Cents.Set(name, s.Cents.At(name)-100)
	return s.Cents.At(name), nil
}

func TestRuleOfFatalErrors(t *testing.T) {
	continues := func(charge func(*Wallets, statemachine.Meta, string) (uint64, error)) bool {
		write := statemachine.Write("charge", charge)
		request, err := write.With("ann")
		if err != nil {
			t.Fatal(err)
		}
		_, err = newReplica(t, zeroState[Wallets], write).Apply(entryMeta, request.Command) // an error stops the group
		return err == nil
	}
	compareExamples(t, "the replica continues", continues((*Wallets).chargeWrong), continues((*Wallets).charge))
}

type Shop struct {
	Accounts map[string]*Account
	Sales    int
}

var ErrCustomer = statemachine.NewError("CUSTOMER", "the customer has no account")

// Wrong: for an unknown customer, this counts the sale, charges no account, and reports success.
func (s *Shop) sellWrong(_ statemachine.Meta, customer string) (int, error) {
	defer func() { _ = recover() }()
	s.Sales++
	s.Accounts[customer].Cents -= 100
	return s.Sales, nil
}

// Right: the write handles the case that would panic.
func (s *Shop) sell(_ statemachine.Meta, customer string) (int, error) {
	account := s.Accounts[customer]
	if account == nil {
		return 0, ErrCustomer
	}
	s.Sales++
	account.Cents -= 100
	return s.Sales, nil
}

func TestRuleOfPanics(t *testing.T) {
	var wrong, right Shop
	_, wrongErr := wrong.sellWrong(entryMeta, "ann")
	_, rightErr := right.sell(entryMeta, "ann")
	compareExamples(t, "the client gets an error", wrongErr != nil, rightErr != nil)
	compareExamples(t, "no sale is counted", wrong.Sales == 0, right.Sales == 0)
}

type Poll struct{ Points int }

// Wrong: the replay also gives 10 points to each vote that was acknowledged with 1.
func (s *Poll) voteWrong(_ statemachine.Meta, _ struct{}) (int, error) {
	s.Points += 10
	return s.Points, nil
}

// Right: old votes keep their version, and so their result. Pass PollVersion2 to the server.
var PollVersion2 = statemachine.Upgrade[*Poll](2, nil)

func (s *Poll) vote(meta statemachine.Meta, _ struct{}) (int, error) {
	if meta.Version >= 2 {
		s.Points += 10
	} else {
		s.Points++
	}
	return s.Points, nil
}

func TestRuleOfVersions(t *testing.T) {
	keepsResult := func(vote func(*Poll, statemachine.Meta, struct{}) (int, error)) bool {
		write := statemachine.Write("vote", vote)
		points, err := write.Call(t.Context(), newReplica(t, zeroState[Poll], write, PollVersion2), struct{}{})
		return err == nil && points == 1
	}
	compareExamples(t, "a vote of version 1 has its old result", keepsResult((*Poll).voteWrong), keepsResult((*Poll).vote))
}

// The deployed type. Its next version needs a stock, and no longer needs the price.
type ItemV1 struct {
	Name  string
	Price int
}

// Wrong: Stock has the position of Price, so each item's price would become its stock.
type ItemWrong struct {
	Name  string
	Stock int
}

// Right: the old field keeps its position, and the new one follows it.
type Item struct {
	Name  string
	Price int // no longer used
	Stock int
}

func TestRuleOfFieldPositions(t *testing.T) {
	old := &ItemV1{Name: "tea", Price: 250}
	wrong, right := restart(t, old, zeroState[ItemWrong]), restart(t, old, zeroState[Item])
	compareExamples(t, "the new field is zero", wrong.Stock == 0, right.Stock == 0)
}

// Wrong: package oidc may reorder its fields.
type ProviderWrong struct{ Config oidc.ProviderConfig }

// Right: JSON identifies fields by name.
type Provider struct{ Config []byte }

func newProvider(config oidc.ProviderConfig) (Provider, error) {
	encoded, err := json.Marshal(config)
	return Provider{encoded}, err
}

func TestRuleOfOwnStructs(t *testing.T) {
	// updatedConfig stands for a later release of oidc.ProviderConfig, which has inserted a field.
	type updatedConfig struct {
		Name      string
		IssuerURL string `json:"issuer"`
	}
	config := oidc.ProviderConfig{IssuerURL: "https://example.com"}
	wrong := restart(t, &[]ProviderWrong{{config}}, zeroState[[]struct{ Config updatedConfig }])

	var right updatedConfig
	provider, err := newProvider(config)
	if err := errors.Join(err, json.Unmarshal(restart(t, &provider, zeroState[Provider]).Config, &right)); err != nil {
		t.Fatal(err)
	}
	compareExamples(t, "the issuer is intact", (*wrong)[0].Config.IssuerURL == config.IssuerURL, right.IssuerURL == config.IssuerURL)
}
