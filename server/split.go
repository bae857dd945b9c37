package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/operate/split"
)

// splitBackup implements the flag -split, and returns the exit code. files holds the arguments after the flags.
func splitBackup(ctx context.Context, out io.Writer, service Service, count string, dropsEvents bool, files []string) (int, error) {
	n, err := strconv.Atoi(count)
	if err != nil || n < 1 || n > shard.CountMax || len(files) != 2 {
		return exitConfig, fmt.Errorf("want -split COUNT SOURCE TARGET, with 1 to %d shards and two backup files", shard.CountMax)
	}
	storage := os.Getenv("CONNECT_STATE_STORAGE") // -split reads no cluster file
	if err := errors.Join(service.checkStorage(storage), checkShardedIndexes(service.uniqueIndexes())); err != nil {
		return exitConfig, err
	}
	newMachine := service.NewMachine
	if service.hasMapsOnDisk(storage) {
		newMachine = service.newTemporaryDiskMachine
	}
	err = split.Run(ctx, split.Options{Source: files[0], Target: files[1], Count: n, NewMachine: newMachine,
		Internal: service.internal, DropsEvents: dropsEvents, Progress: out})
	if err != nil {
		return exitFailure, fmt.Errorf("nothing was written: %w", err)
	}
	_, _ = fmt.Fprintf(out, "wrote %s; restoring it requires [shards] count = %d in the cluster file\n", files[1], n)
	return 0, nil
}
