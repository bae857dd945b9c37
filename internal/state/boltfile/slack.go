package boltfile

import "math/rand/v2"

// slackSamples is the number of leaves that SlackBytes reads from each bucket.
const slackSamples = 256

// SlackBytes estimates the unused space inside all leaves, from random paths to a leaf. Each leaf is weighted by the inverse of its
// probability.
func (p *Pages) SlackBytes() int64 {
	random, sum := rand.New(rand.NewPCG(0, 0)), int64(0)
	for _, name := range p.Names {
		c := p.Cursor([]byte(name))
		if c.root.kind() == leafKind {
			continue
		}
		for range slackSamples {
			weight := int64(1)
			c.path = c.path[:0]
			c.descend(func(at page) int {
				if at.kind() == leafKind {
					_, _, end := at.offsets(lastIndex(at))
					sum += weight * int64(len(at)-end)
				}
				weight *= int64(at.count())
				return random.IntN(at.count())
			})
		}
	}
	return sum / slackSamples
}
