package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// workingTree stands for the working tree, with its uncommitted changes, where a commit is expected.
const workingTree = "."

// buildCommit builds the jobs' binaries against the given commit of Connect, in one subdirectory per system.
func buildCommit(ctx context.Context, commit string, jobs []job, directory string) error {
	fmt.Fprintln(os.Stderr, "building", commit)
	module := workingTree
	if commit != workingTree {
		source := filepath.Join(directory, "source")
		if err := export(ctx, commit, source); err != nil {
			return err
		}
		module = filepath.Join(source, "bench")
	}
	for _, j := range jobs {
		binDir := filepath.Join(directory, j.Name)
		// The RESP load generator is not under test. Building it from the working tree supports commits with other internal
		// packages.
		harness := module
		if j.Name == "connect-resp" {
			harness = workingTree
		}
		if err := goBuild(ctx, harness, binDir, "./systems/"+j.binary); err != nil {
			return err
		}
		if err := buildTools(ctx, module, binDir, j); err != nil {
			return err
		}
		if j.binary == "connectkv" {
			if err := goBuild(ctx, module, binDir, "github.com/connectraft/connect/example/kv"); err != nil {
				return err
			}
		}
	}
	return nil
}

// export writes a commit's files to a directory, and replaces this module, the load generator and the process harness with those
// of the working tree. Both commits are thus measured by the same code.
func export(ctx context.Context, commit, directory string) error {
	if err := os.MkdirAll(directory, 0o755); err != nil {
		return err
	}
	archive := directory + ".tar"
	for _, args := range [][]string{
		{"git", "-C", "..", "archive", "-o", archive, "--end-of-options", commit},
		{"tar", "-xf", archive, "-C", directory},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", args[0], err, out)
		}
	}
	// The commit's own RESP caller is kept, because the current one may need newer packages. It only has to compile; see buildCommit.
	respCaller := filepath.Join(directory, "internal/operate/load/caller/redis.go")
	ownCaller, _ := os.ReadFile(respCaller) // nil for a commit that lacks it
	for _, path := range []string{"bench", "internal/operate/load", "internal/test/harness", "internal/test/porttest"} {
		if err := os.RemoveAll(filepath.Join(directory, path)); err != nil {
			return err
		}
		if err := os.CopyFS(filepath.Join(directory, path), os.DirFS(filepath.Join("..", path))); err != nil {
			return err
		}
	}
	if ownCaller != nil {
		if err := os.WriteFile(respCaller, ownCaller, 0o644); err != nil {
			return err
		}
	}
	if err := addMissingPackages(directory); err != nil {
		return err
	}
	// The load generator needs the client side of package resp. The rest of that package is under test.
	const respClient = "internal/protocol/resp/client.go"
	source, err := os.ReadFile(filepath.Join("..", respClient))
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(directory, respClient), source, 0o644)
}

// addMissingPackages copies those packages of internal/system from the working tree that an exported commit lacks. The
// harness may import them, but the commit's product cannot.
func addMissingPackages(directory string) error {
	const area = "internal/system"
	entries, err := os.ReadDir(filepath.Join("..", area))
	if err != nil {
		return err
	}

	for _, entry := range entries {
		target := filepath.Join(directory, area, entry.Name())
		if _, err := os.Stat(target); err == nil || !entry.IsDir() {
			continue
		}
		if err := os.CopyFS(target, os.DirFS(filepath.Join("..", area, entry.Name()))); err != nil {
			return err
		}
	}
	return nil
}
