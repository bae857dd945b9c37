package socket

import (
	"bytes"
	"testing"
)

func TestBufferGrowsAsBytesArrive(t *testing.T) {
	budget := NewBudget(1 << 20)
	in := NewBuffer(budget)
	source := bytes.NewReader(make([]byte, 300_000))
	for in.Fill(source) == nil {
	}
	if got := len(in.Unread()); got != 300_000 {
		t.Fatalf("got %d unread bytes, want 300,000", got)
	}
	if len(in.b) > 2*300_000 || in.reserved != int64(len(in.b)) {
		t.Fatalf("allocated %d bytes and reserved %d for 300,000", len(in.b), in.reserved)
	}
	in.Use(300_000)
	if err := in.Fill(bytes.NewReader([]byte("x"))); err != nil || len(in.b) > LargeBytes {
		t.Fatalf("buffer size = %d, error %v; want at most LargeBytes and no error", len(in.b), err)
	}
	if !budget.TryAcquire(1 << 20) {
		t.Fatal("the budget was not released")
	}
}

func TestInputBuffersShareABudget(t *testing.T) {
	budget := NewBudget(256 << 10)
	first, second := NewBuffer(budget), NewBuffer(budget)
	zeros := func(n int) *bytes.Reader { return bytes.NewReader(make([]byte, n)) }
	for source := zeros(200_000); first.Fill(source) == nil; {
	}
	var err error
	for source := zeros(200_000); err == nil; {
		err = second.Fill(source)
	}
	if err != ErrNoMemory || len(second.Unread()) != LargeBytes {
		t.Fatalf("got %d unread bytes, %v; want LargeBytes, ErrNoMemory", len(second.Unread()), err)
	}
	first.Release()
	if err := second.Fill(zeros(1)); err != nil {
		t.Fatalf("Fill after releasing the first buffer: %v", err)
	}
	second.Release()
	if !budget.TryAcquire(256 << 10) {
		t.Fatal("the budget was not released")
	}
}
