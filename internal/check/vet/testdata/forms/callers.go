package forms

import (
	"context"
	"errors"
	"time"

	"github.com/connectraft/connect/server"
	sm "github.com/connectraft/connect/statemachine"
)

type Counter struct {
	N     int
	Names []string
}

var errNegative = errors.New("negative")

func (c *Counter) add(_ sm.Meta, n int) (int, error) {
	if n < 0 {
		return 0, errNegative
	}
	c.N += n
	return c.N, nil
}

func (c *Counter) set(_ sm.Meta, n int) (int, error) { c.N = n; return n, nil }

var (
	Add  = sm.Write("add", (*Counter).add)
	Set  = sm.Write("set", (*Counter).set)
	Next = sm.Write("next", func(c *Counter, _ sm.Meta, _ int) (int, error) { c.N++; return c.N, nil })
	Join = sm.Write("join", func(c *Counter, _ sm.Meta, name string) (int, error) { c.Names = append(c.Names, name); return 0, nil })
	Get  = sm.Read("get", func(c *Counter, _ struct{}) (int, error) { return c.N, nil })

	Unused     = sm.Write("unused", (*Counter).set)                   // want no service registers Unused
	Documented = sm.Write("documented", (*Counter).set).Doc("Sets.")  // want no service registers Documented
	Called     = sm.Write[*Counter, int, int]("call", (*Counter).set) // want no service registers Called

	listed = []sm.On[*Counter]{Add, Set, Next, Join, Get}
	_      = server.Typed(func() *Counter { return new(Counter) }, listed...)
)

func retry(ctx context.Context, c sm.Caller) error {
	_, err := Called.Call(ctx, c, 1)
	for err != nil {
		_, err = Next.Call(ctx, c, 1) // want second write
	}
	for attempt := 0; attempt < 3; attempt++ {
		if _, err := Join.Call(ctx, c, "ann"); err == nil { // want second write
			break
		}
		time.Sleep(time.Second)
	}
	for range 3 {
		_, err := Add.Call(ctx, c, 1) // want second write
		if err == nil {
			return nil
		}
	}
	return err
}

func checkThenSet(ctx context.Context, c sm.Caller) {
	if n, _ := Get.Call(ctx, c, struct{}{}); n == 0 {
		_, _ = Set.Call(ctx, c, 1) // want between the two calls
	}
}

func returnOrIncrement(ctx context.Context, c sm.Caller) {
	n, _ := Get.Call(ctx, c, struct{}{})
	if n >= 10 {
		return
	}
	_, _ = Next.Call(ctx, c, 0) // want between the two calls
}

func double(ctx context.Context, c sm.Caller) {
	n, _ := Get.Call(ctx, c, struct{}{})
	doubled := 2 * n
	_, _ = Set.Call(ctx, c, doubled) // want between the two calls
}

func readAndReset(ctx context.Context, c sm.Caller) int {
	n, _ := Get.Call(ctx, c, struct{}{})
	_, _ = Set.Call(ctx, c, 0)
	return n
}

func match(ctx context.Context, c sm.Caller) bool {
	_, err := Add.Call(ctx, c, -1)
	switch err {
	case errNegative: // want never matches errNegative
		return true
	}
	if errNegative != err { // want never matches errNegative
		return errors.Is(err, ErrFull)
	}
	return errors.Is(err, errNegative) // want never matches errNegative
}

type (
	misspelled struct{}
	alarm      struct{}
	embedding  struct{ alarm }
	machine    struct{ sm.Snapshotter }
	complete   struct{}
)

func (*misspelled) Wake(sm.Meta)          {} // want no method NextWake
func (*misspelled) NextWakeup() time.Time { return time.Time{} }

func (alarm) Wake(sm.Meta) {} // want no method NextWake

func (*machine) Apply(sm.Meta, int) (int, error) { return 0, nil }
func (*machine) Wake(sm.Meta)                    {} // want no method NextWake

func (*complete) Wake(sm.Meta)        {}
func (*complete) NextWake() time.Time { return time.Time{} }

var _ = []any{
	sm.Read("misspelled", func(*misspelled, int) (int, error) { return 0, nil }),
	sm.Read("embedding", func(*embedding, int) (int, error) { return 0, nil }),
	sm.Read("complete", func(*complete, int) (int, error) { return 0, nil }),
	server.New(func() *machine { return new(machine) }),
}
