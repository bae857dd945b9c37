//go:build linux && (amd64 || arm64)

package accidents_test

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
)

// inode is a file or directory, with its current content and the content that POSIX guarantees after a power failure: the bytes or
// names at its last fsync. The slices and maps are replaced, and never modified.
type inode struct {
	isDir               bool
	data, durableData   []byte
	names, durableNames map[string]*inode
	// file is nil in an image. It is kept open, so that the inode's number is not reused.
	file *os.File
}

// diskModel tracks the current and the durable content of a real directory tree.
type diskModel struct {
	root   *inode
	inodes map[uint64]*inode
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// newDiskModel creates the directory dir with the current content of an image.
func newDiskModel(dir string, image *inode) *diskModel {
	d := &diskModel{root: image.clone(map[*inode]*inode{}), inodes: map[uint64]*inode{}}
	d.create(dir, d.root)
	return d
}

func (d *diskModel) create(path string, n *inode) {
	if n.file != nil { // another hard link to the same file
		check(os.Link(n.file.Name(), path))
		return
	}
	if n.isDir {
		check(os.Mkdir(path, 0o700))
	} else {
		check(os.WriteFile(path, n.data, 0o600))
	}
	for name, child := range n.names {
		d.create(filepath.Join(path, name), child)
	}
	n.file = must(os.Open(path))
	d.inodes[must(n.file.Stat()).Sys().(*syscall.Stat_t).Ino] = n
}

func (d *diskModel) close() {
	for _, n := range d.inodes {
		check(n.file.Close())
	}
}

// lookup returns the inode at path, or nil if path no longer exists.
func (d *diskModel) lookup(path string) *inode {
	file, err := os.Open(path)
	if err != nil {
		return nil
	}
	info := must(file.Stat())
	number := info.Sys().(*syscall.Stat_t).Ino
	if d.inodes[number] == nil {
		d.inodes[number] = &inode{isDir: info.IsDir(), file: file}
	} else {
		check(file.Close())
	}
	return d.inodes[number]
}

// refresh reads the current content of an inode.
func (d *diskModel) refresh(n *inode) {
	if !n.isDir {
		data := make([]byte, must(n.file.Stat()).Size())
		size, err := n.file.ReadAt(data, 0)
		if err != io.EOF {
			check(err)
		}
		if !bytes.Equal(data[:size], n.data) { // images share the memory of unchanged files
			n.data = data[:size]
		}
		return
	}
	path := descriptorPath(uint32(os.Getpid()), uint64(n.file.Fd()))
	entries, _ := os.ReadDir(path) // a removed directory is empty
	n.names = map[string]*inode{}
	for _, e := range entries {
		if child := d.lookup(filepath.Join(path, e.Name())); child != nil {
			n.names[e.Name()] = child
		}
	}
}

func (d *diskModel) fsync(path string) {
	if n := d.lookup(path); n != nil {
		d.refresh(n)
		n.durableData, n.durableNames = n.data, n.names
	}
}

// image returns a copy of the tree as it would be after kill -9. It includes data without an fsync, which a power failure can still lose.
func (d *diskModel) image() *inode {
	for queue := []*inode{d.root}; len(queue) > 0; queue = queue[1:] {
		d.refresh(queue[0])
		for _, child := range queue[0].names {
			queue = append(queue, child)
		}
	}
	return d.root.clone(map[*inode]*inode{})
}

func (n *inode) clone(clones map[*inode]*inode) *inode {
	if clones[n] == nil {
		clone := func(child *inode) *inode { return child.clone(clones) }
		clones[n] = &inode{isDir: n.isDir, data: n.data, durableData: n.durableData,
			names: mapNames(n.names, clone), durableNames: mapNames(n.durableNames, clone)}
	}
	return clones[n]
}

func mapNames(names map[string]*inode, convert func(*inode) *inode) map[string]*inode {
	converted := map[string]*inode{}
	for name, child := range names {
		converted[name] = convert(child)
	}
	return converted
}

// durable returns the image after a power failure that loses as much as possible.
func (n *inode) durable() *inode {
	names := mapNames(n.durableNames, (*inode).durable)
	return &inode{isDir: n.isDir, data: n.durableData, durableData: n.durableData, names: names, durableNames: names}
}

// torn returns the image after a power failure that keeps all names and sizes, and a random half of the sectors that are not durable.
func (n *inode) torn() *inode {
	const sectorBytes = 512
	names, data := mapNames(n.names, (*inode).torn), make([]byte, len(n.data))
	copy(data, n.durableData)
	for at := 0; at < len(data); at += sectorBytes {
		if rand.N(2) == 0 {
			copy(data[at:], n.data[at:min(at+sectorBytes, len(data))])
		}
	}
	return &inode{isDir: n.isDir, data: data, durableData: data, names: names, durableNames: names}
}
