package server_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"strconv"
)

// asBulk is the value of asProgram that makes the test binary serve the bulk state machine.
const asBulk = "bulk"

// bulkMiB names the environment variable that sets the size of its state.
const bulkMiB = "CONNECT_TEST_BULK_MIB"

// bulk is a counter with a large state that is derived from the count and verified by Restore.
type bulk struct{ counter }

// state returns the pseudorandom bytes for the current count, and their size in MiB.
func (b *bulk) state() (io.Reader, int) {
	mib, err := strconv.Atoi(os.Getenv(bulkMiB))
	if err != nil {
		panic(err)
	}
	return rand.NewChaCha8([32]byte{byte(b.n), byte(b.n >> 8)}), mib
}

func (b *bulk) Snapshot(w io.Writer) error {
	if err := b.counter.Snapshot(w); err != nil {
		return err
	}
	state, mib := b.state()
	_, err := io.CopyN(w, state, int64(mib)<<20)
	return err
}

func (b *bulk) Restore(r io.Reader) error {
	if err := binary.Read(r, binary.BigEndian, &b.n); err != nil {
		return err
	}
	state, mib := b.state()
	want, got := make([]byte, 1<<20), make([]byte, 1<<20)
	for range mib {
		if _, err := io.ReadFull(r, got); err != nil {
			return err
		}
		if _, err := io.ReadFull(state, want); err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			return errors.New("the state is not the one that was written")
		}
	}
	return nil
}
