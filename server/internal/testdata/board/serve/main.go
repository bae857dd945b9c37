// Command serve runs the board with the storage that BOARD names.
package main

import (
	"os"
	"strconv"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/server/internal/testdata/board"
)

// version is set by the linker, so that each version is a different binary.
var version string

func main() {
	newest, _ := strconv.Atoi(version)
	server.Main(board.Service(os.Getenv("BOARD"), 1, newest))
}
