package backup

import (
	"crypto/sha256"
	"fmt"
	"io"
)

// Summary is what a whole backup has.
type Summary struct {
	Header
	Groups []Content // in the order of the file
	Bytes  int64
	Digest [sha256.Size]byte // see [Reader.Digest]
}

// Content is a group of a backup with the size of its data.
type Content struct {
	Group
	Bytes int64
}

// Verify reads a backup to its end. If the backup is damaged or incomplete, it returns an error and a summary of what
// came before. If begins is not nil, it is called for each group before the group's data is read.
func Verify(r io.Reader, begins func(*Group)) (*Summary, error) {
	b, err := NewReader(r)
	if err != nil {
		return nil, err
	}
	s := &Summary{Header: b.Header()}
	for {
		g, err := b.Next()
		if err == io.EOF {
			s.Bytes, s.Digest = b.Bytes(), b.Digest()
			return s, nil
		}
		if err != nil {
			return s, err
		}
		if begins != nil {
			begins(g)
		}
		bytes, err := b.check(g)
		if err != nil {
			return s, err
		}
		s.Groups = append(s.Groups, Content{Group: *g, Bytes: bytes})
	}
}

// check reads the data of a group.
func (b *Reader) check(g *Group) (bytes int64, err error) {
	if !g.IsLog() {
		return io.Copy(io.Discard, b)
	}
	last := g.After
	for {
		term, data, err := b.Entry()
		if err == io.EOF && last == g.Position {
			return bytes, nil
		}
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return 0, b.damage(fmt.Sprintf("entries of group %d up to %d", g.ID, g.Index),
				fmt.Sprintf("last index %d", last.Index))
		}
		if err != nil {
			return 0, err
		}
		last = Position{Index: last.Index + 1, Term: term}
		bytes += int64(len(data))
	}
}
