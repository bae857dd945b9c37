package main

import "github.com/connectraft/connect/internal/operate/overview"

// printIndexes prints each incomplete index once, as the first member that has it reports it.
func (c *cluster) printIndexes(rows []overview.Row) {
	type index struct {
		group uint64
		name  string
	}
	isPrinted := map[index]bool{}
	for _, r := range rows {
		for _, b := range r.Indexes {
			if isPrinted[index{b.Group, b.Name}] {
				continue
			}
			isPrinted[index{b.Group, b.Name}] = true
			c.Printf("index %s of group %d: ", overview.Line(b.Name), b.Group)
			if b.Duplicates > 0 {
				c.Printf("incomplete until writes resolve its duplicate keys (%d); connect state lists their rows in the Indexes field\n", b.Duplicates)
			} else {
				c.Printf("being built or removed; later service versions wait for a build\n")
			}
		}
	}
}
