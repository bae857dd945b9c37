package clusterfile

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/config"
)

const (
	// MovedFile is a copy of the cluster file with other ports. It exists if the last connect dev found a port in use.
	MovedFile = DevDir + "/moved.toml"
	// movedHeader is its first line.
	movedHeader = "# connect dev, as process %d, has added %d to the ports of %q.\n"
)

// ClaimPorts returns an address of the members that is in use, or else a claim on all of them.
//
// The TCP ports are unused during a build and a restart, when another connect dev would find them free. So the claim is a UDP
// socket at the first peer address: it disturbs no node, and ends with this process.
func ClaimPorts(members []config.Member, running []uint64) (claim io.Closer, taken string) {
	first := cmp.Or(members[0].ListenPeer, members[0].Peer)
	claim, err := net.ListenPacket("udp", first)
	if isInUse(err) {
		return nil, first
	}
	if err != nil {
		claim = io.NopCloser(nil)
	}
	for _, m := range members {
		for _, address := range []string{cmp.Or(m.ListenClient, m.Client), cmp.Or(m.ListenPeer, m.Peer),
			cmp.Or(m.ListenAdmin, m.Admin), m.HTTP} {
			if address == "" || slices.Contains(running, m.ID) {
				continue
			}
			l, err := net.Listen("tcp", address) // the node reports any other error, with advice
			if err == nil {
				_ = l.Close()
			}
			if isInUse(err) {
				_ = claim.Close()
				return nil, address
			}
		}
	}
	return claim, ""
}

func isInUse(err error) bool {
	const onWindows = syscall.Errno(10048) // WSAEADDRINUSE
	return errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, onWindows)
}

func addressesOf(m *config.Member) []*string {
	return []*string{&m.Client, &m.Peer, &m.Admin, &m.HTTP, &m.ListenClient, &m.ListenPeer, &m.ListenAdmin}
}

// Shifted returns the members with shift added to each port. Port 0, which means any, stays.
func Shifted(members []config.Member, shift int) []config.Member {
	members = slices.Clone(members)
	for i := range members {
		for _, address := range addressesOf(&members[i]) {
			host, port, _ := net.SplitHostPort(*address)
			if number, _ := strconv.Atoi(port); number != 0 {
				*address = net.JoinHostPort(host, strconv.Itoa(number+shift))
			}
		}
	}
	return members
}

// WriteMove writes MovedFile. It replaces the addresses in the text of the file, because Config.String prints keys that a
// program built with an earlier release would refuse.
func WriteMove(file string, members []config.Member, shift int) (*config.Config, error) {
	original, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	moved := Shifted(members, shift)
	var pairs []string
	for i := range members {
		to := addressesOf(&moved[i])
		for j, from := range addressesOf(&members[i]) {
			pairs = append(pairs, `"`+*from+`"`, `"`+*to[j]+`"`, `'`+*from+`'`, `'`+*to[j]+`'`)
		}
	}
	text := fmt.Sprintf(movedHeader, os.Getpid(), shift, file) +
		strings.NewReplacer(pairs...).Replace(strings.TrimPrefix(string(original), "\ufeff"))
	cfg, err := config.Parse(MovedFile, []byte(text), config.Overrides{NoNode: true})
	if err != nil {
		return nil, err
	}
	if !slices.Equal(cfg.Members, moved) {
		return nil, fmt.Errorf("write each address in %s as a plain string, or change the ports there", file)
	}
	return cfg, cli.ReplaceFile(MovedFile, []byte(text), 0o644)
}

// Move is what the first line of a MovedFile says.
type Move struct {
	process, Shift int
	file           string
}

// ReadMove returns the zero move if there is none.
func ReadMove(path string) (m Move) {
	text, _ := os.ReadFile(path)
	if _, err := fmt.Sscanf(string(text), movedHeader, &m.process, &m.Shift, &m.file); err != nil {
		return Move{}
	}
	return m
}

// counts reports whether other commands are to follow the move. Once connect dev has ended, a cluster file of the user means
// what it says: it may be that of the real cluster which had the ports. Every DevFile has the same ports and the same
// cluster id, so there the ports as written would lead to another service.
func (m Move) counts() bool {
	if m.Shift == 0 {
		return false
	}
	if m.file == filepath.Clean(DevFile) {
		return true
	}
	p, err := os.FindProcess(m.process) // fails on Windows if it has ended
	if err != nil {
		return false
	}
	defer func() { _ = p.Release() }()
	return !errors.Is(p.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

// FollowMove returns the members of a cluster file at the ports to which connect dev has moved them, and the file that says so.
// If no move counts, or the cluster file has other addresses by now, it returns them as they are, and "".
func FollowMove(file string, cfg *config.Config) (members []config.Member, by string) {
	for _, dir := range []string{".", filepath.Dir(file), filepath.Dir(filepath.Dir(file))} { // the last for DevFile
		by = filepath.Join(dir, MovedFile)
		last := ReadMove(by)
		original := last.file
		if !filepath.IsAbs(original) {
			original = filepath.Join(dir, original)
		}
		if !last.counts() || !isSameFile(file, original) {
			continue
		}
		moved, err := config.Load(by, config.Overrides{NoNode: true})
		if err != nil {
			continue
		}
		runs := func(m config.Member) bool {
			at, _ := moved.Member(m.ID)
			return at.Admin == m.Admin
		}
		if members = Shifted(cfg.Members, last.Shift); slices.ContainsFunc(members, runs) {
			return members, by
		}
	}
	return cfg.Members, ""
}

func isSameFile(a, b string) bool {
	first, err := os.Stat(a)
	second, other := os.Stat(b)
	return err == nil && other == nil && os.SameFile(first, second)
}
