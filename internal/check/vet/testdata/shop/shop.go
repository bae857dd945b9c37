// Package shop is a service full of mistakes. Each line that must be reported says so, with a part of the message.
package shop

import (
	crand "crypto/rand"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/connectraft/connect/server"
	sm "github.com/connectraft/connect/statemachine"
)

type Item struct {
	Count int
	Tags  []string
	Sizes [2]int
}

type State struct {
	Items  sm.Map[string, Item]
	Stock  map[string]int
	Shelf  []*Item
	Trail  []string
	Serial int
	Tries  map[string]int
}

type Order struct {
	Name, To string
	Count    int
	Names    []string
}

func (o Order) Validate() error {
	if o.Count > time.Now().Year() {
		log.Fatal("too many") // want terminates the process
	}
	return nil
}

var (
	ErrShort = sm.NewError("SHORT", "too few")
	ErrPlain = errors.New("plain") // want callers cannot match ErrPlain

	Outside = sm.Write("outside", (*State).outside)
	Globals = sm.Write("globals", (*State).globals)
	Quiet   = sm.Write("quiet", (*State).quiet).Doc("Is right.")
	Copies  = sm.Write("copies", (*State).copies)
	Next    = sm.Write("next", (*State).next)
	Move    = sm.Write("move", (*State).move)
	Take    = sm.Write("take", (*State).take)
	Batch   = sm.Write("batch", (*State).batch)
	Undo    = sm.Write("undo", (*State).undo)
	Add     = sm.Write("add", func(s *State, _ sm.Meta, o Order) (int, error) { s.Stock[o.Name] += o.Count; return 0, nil })
	Put     = sm.Write("put", func(s *State, _ sm.Meta, o Order) (int, error) { s.Stock[o.Name] = o.Count; return 0, nil })
	Left    = sm.Read("left", func(s *State, name string) (int, error) { return s.Stock[name], nil })
	Look    = sm.Read("look", (*State).look)
	Age     = sm.Read("age", func(*State, int) (time.Time, error) { return time.Now(), nil }) // want watchers miss changes
	Now     = sm.Read("now", func(*State, int) (time.Time, error) { return time.Now(), nil }).Volatile()
	Spare   = sm.Read("spare", (*State).look) // want no service registers Spare
)

func Service(serial int) server.Service {
	return server.Typed(func() *State {
		return &State{Serial: serial} // want serial gets its value from os.Getpid
	}, Outside, Globals, Quiet, Copies, Next, Move, Take, Batch, Undo, Add, Put, Left, Look, Age, Now)
}

func (s *State) Wake(sm.Meta) {} // want no method NextWake

type notifier interface{ notify() }

type spool struct{}

func (spool) notify() { _ = os.WriteFile("spool", nil, 0o600) } // want "outside" -> outside -> notify

var (
	clock           = time.Now // want reads the local clock
	post   notifier = spool{}
	events          = make(chan int)
)

func pick[T any](list []T) T { return list[rand.IntN(len(list))] } // want random source

func (s *State) outside(meta sm.Meta, o Order) (int, error) {
	post.notify()
	s.Serial = clock().Second()
	s.Stock[time.Now().Weekday().String()]++ // want reads the local clock
	id := make([]byte, 8)
	_, _ = crand.Read(id) // want random source
	at := time.Unix(int64(o.Count), 0)
	s.Trail = append(s.Trail, pick(o.Names), at.UTC().Format(time.DateOnly))
	s.Serial = at.Add(time.Hour).Day() // want time zone
	go s.quiet(meta, o)                // want introduces concurrency
	events <- 1                        // want introduces concurrency
	time.Sleep(1)                      //connect:allow a reason
	time.Sleep(2)                      /* want waits on the local clock */ //connect:allow
	return Left.Call(nil, nil, "")     // want calls a service
}

func number(text string) int { n, _ := strconv.Atoi(text); return n }

var (
	limit   = number(os.Getenv("LIMIT"))
	five    = number("5")
	debug   = os.Getenv("DEBUG") != ""
	options struct{ fee, fixed int }
	serial  int
	applied int
	lastRun time.Time
	banned  = map[string]bool{}
	dice    = rand.New(rand.NewPCG(1, 2))
	squares []int
	once    sync.Once
)

func Flags()          { flag.IntVar(&options.fee, "fee", 1, "") }
func Ban(name string) { banned[name] = true }

func (s *State) globals(_ sm.Meta, o Order) (int, error) {
	s.Serial = limit       // want limit gets its value from os.Getenv
	s.Serial = options.fee // want flag.IntVar
	serial++
	s.Serial = serial   // want package variable serial
	if banned[o.Name] { // want package variable banned
		return dice.Int(), ErrPlain // want package variable dice
	}
	return five + options.fixed, nil
}

type meter struct{ sum time.Duration }

func (m *meter) add(d time.Duration) { m.sum += d }

var timings meter

func (s *State) Version(int) (int, error) { return os.Getpid(), nil }

func trace(format string, args ...any) {
	if !debug {
		return
	}
	fmt.Fprintf(os.Stderr, format, args...)
}

func (s *State) quiet(meta sm.Meta, o Order) (item Item, err error) {
	start := time.Now()
	defer func() { trace("took %v", time.Since(start)) }()
	applied++
	timings.add(time.Since(start))
	lastRun = time.Now()
	if debug {
		log.Println(applied, lastRun)
	}
	once.Do(func() { squares = []int{0, 1, 4} })
	item.Count = squares[rand.New(rand.NewPCG(meta.Index, 0)).IntN(3)]
	return
}

func (i Item) empty()      { i.Count = 0 } // want i is a copy
func (i *Item) grow()      { i.Count++ }
func (i Item) twice() Item { i.Count *= 2; return i }

func (s *State) copies(_ sm.Meta, o Order) (int, error) {
	a := s.Items.At(o.Name)
	a.Count += o.Count // want a is a copy
	b, _ := s.Items.Get(o.To)
	b.grow() // want b is a copy
	c := s.Items.At(o.To)
	c.Count++
	c.empty()
	s.Items.Set(o.To, c.twice())
	d := s.Items.At(o.To)
	d.Tags[0] = o.Name
	for _, e := range s.Items.All() {
		e.Count = 0 // want e is a copy
	}
	return 0, nil
}

func (s State) next(sm.Meta, int) (int, error) {
	s.Serial++ // want s is a copy
	return s.Serial, nil
}

func (s *State) move(_ sm.Meta, o Order) (int, error) {
	s.Tries[o.Name] += 1
	s.Stock[o.To] += o.Count // want not rolled back
	if s.Stock[o.Name] < o.Count {
		return 0, ErrShort
	}
	s.Stock[o.Name] -= o.Count
	return 0, nil
}

func (s *State) take(_ sm.Meta, o Order) (int, error) {
	s.Stock[o.Name] -= o.Count // want not rolled back
	if s.Stock[o.Name] < 0 {
		return 0, fmt.Errorf("%w: %s", ErrShort, o.Name)
	}
	return 0, nil
}

func (s *State) batch(_ sm.Meta, o Order) (int, error) {
	for _, name := range o.Names {
		if s.Stock[name] == 0 {
			return 0, ErrShort
		}
		s.Stock[name]-- // want not rolled back
	}
	return 0, nil
}

func (s *State) undo(_ sm.Meta, o Order) (int, error) {
	s.Stock[o.Name] -= o.Count
	if s.Stock[o.Name] < 0 {
		s.Stock[o.Name] += o.Count
		return 0, ErrShort
	}
	return 0, nil
}

func (s *State) look(name string) (Item, error) {
	slices.Sort(s.Trail) // want a read changes the state
	s.Shelf[0].grow()    // want a read changes the state
	item := s.Items.At(name)
	item.grow()
	item.Tags = slices.Clone(item.Tags)
	slices.Sort(item.Tags)
	sizes := s.Shelf[0].Sizes
	slices.Sort(sizes[:])
	return item, nil
}

type words struct{ n int }

func (w *words) Apply(sm.Meta, server.Command) (int, error) { return os.Getpid(), nil } // want a write -> Apply
func (w *words) Query(server.Command) (int, error)          { return time.Now().Second(), nil }
