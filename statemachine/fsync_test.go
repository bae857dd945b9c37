package statemachine_test

import (
	"testing"

	"github.com/connectraft/connect/internal/test/fsynctest"
	"github.com/connectraft/connect/statemachine"
)

func TestNamesOfAStoresFilesAreDurable(t *testing.T) {
	fsynctest.Run(t, func() {
		write, read := statemachine.Methods(NewTotal)
		machine, err := statemachine.NewMachine(NewTotal, write, read)
		if err != nil {
			t.Fatal(err)
		}
		store, dir := machine.(statemachine.Durable), t.TempDir()
		defer store.Close()

		fsynctest.Record(t, dir, func() error {
			_, err := store.Open(dir)
			return err
		}).After("create store/total.db").WantSynced("store")
	})
}
