package apply

import (
	"fmt"
	"io"

	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/system/codec"
)

// The first byte of a tagged block says what the block contains. These values are part of the snapshot format.
const (
	tagVersion  = 1 // a serviceVersion
	tagKeys     = 2 // the header or one key of the keyTable of user 0
	tagUserKeys = 3 // a u64 user, then the header or one key of that user's keyTable
	tagOwners   = 4 // the owners of the sessions; present if the group has used envelopes
	tagFormat   = 5 // the format level (uvarint); present from rollout.Format06 on
	tagRules    = 6 // the rules of the active version, as text; absent if it has none
)

// taggedSection writes any number of tagged blocks. It may run concurrently with ApplyEntry, so it must not refer to the State.
type taggedSection func(*blockWriter)

// taggedSections captures the parts of the state that snapshot format 1 cannot store.
func (s *State) taggedSections() (sections []taggedSection) {
	if f := s.format; f != 0 {
		sections = append(sections, func(b *blockWriter) {
			b.addTagged(tagFormat, func(dst []byte) []byte { return appendFormat(dst, f) })
		})
	}
	if v := s.storedVersion(); v != impliedVersion {
		sections = append(sections, func(b *blockWriter) { b.addTagged(tagVersion, v.appendTo) })
	}
	if rules := s.rules; rules != "" {
		sections = append(sections, func(b *blockWriter) {
			b.addTagged(tagRules, func(dst []byte) []byte { return append(dst, rules...) })
		})
	}
	if s.usesEnvelopes {
		owners := s.sessions.appendOwners(nil)
		sections = append(sections, func(b *blockWriter) {
			b.addTagged(tagOwners, func(dst []byte) []byte { return append(dst, owners...) })
		})
	}
	if len(s.keys.byUser) > 0 {
		sections = append(sections, s.keys.freeze())
	}
	return sections
}

func (b *blockWriter) addTagged(tag byte, appendTo func([]byte) []byte) {
	b.add(func(dst []byte) []byte { return appendTo(append(dst, tag)) })
}

// writeTagged writes the sections and the empty block that ends them. Without sections, it writes nothing.
func writeTagged(w io.Writer, sections []taggedSection) error {
	if len(sections) == 0 {
		return nil
	}
	b := blockWriter{w: w}
	for _, write := range sections {
		write(&b)
	}
	b.add(func(dst []byte) []byte { return dst })
	if err := b.flush(); err != nil {
		return fmt.Errorf("apply: write snapshot: %w", err)
	}
	return nil
}

// readTagged reads the output of writeTagged.
func (s *State) readTagged(r io.Reader) error {
	for {
		block, err := readBlock(r)
		if err != nil || len(block) == 0 {
			return err
		}
		switch tag, body := block[0], block[1:]; tag {
		case tagFormat:
			err = s.readFormat(body)
		case tagVersion:
			err = s.version.parse(body)
		case tagRules:
			s.rules = string(body)
		case tagKeys:
			err = s.keys.load(0, body, s.at.Clock)
		case tagUserKeys:
			d := codec.NewReader(body)
			user := idempotency.User(d.U64())
			err = s.keys.load(user, d.Rest(), s.at.Clock)
		case tagOwners:
			s.usesEnvelopes = true
			err = s.sessions.parseOwners(body)
		default:
			err = fmt.Errorf("%w: unknown snapshot block %d: written by a different version of Connect", ErrOtherVersion, tag)
		}
		if err != nil {
			return err
		}
	}
}
