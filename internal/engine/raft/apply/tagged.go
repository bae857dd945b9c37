package apply

import (
	"fmt"
	"io"

	"github.com/connectraft/connect/internal/engine/idempotency"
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
	tagResumed  = 7 // the resumed generation, as text; absent if there is none
)

// taggedBlocks returns the parts of the state that snapshot format 1 cannot store, except for the
// idempotency keys.
func (s *State) taggedBlocks() (blocks [][]byte) {
	if s.format != 0 {
		blocks = append(blocks, appendFormat([]byte{tagFormat}, s.format))
	}
	if v := s.storedVersion(); v != impliedVersion {
		blocks = append(blocks, v.appendTo([]byte{tagVersion}))
	}
	if s.rules != "" {
		blocks = append(blocks, append([]byte{tagRules}, s.rules...))
	}
	if s.resumed != "" {
		blocks = append(blocks, append([]byte{tagResumed}, s.resumed...))
	}
	if s.usesEnvelopes {
		blocks = append(blocks, s.sessions.appendOwners([]byte{tagOwners}))
	}
	return blocks
}

// readTagged reads the tagged blocks, and the empty block that ends them.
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
		case tagResumed:
			s.resumed = string(body)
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
