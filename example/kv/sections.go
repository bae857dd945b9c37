package main

import (
	"fmt"
	"slices"
)

// section is an optional part of a snapshot, which release 5b328008 cannot read. Only sections in use are written, each preceded by
// its tag. endTag terminates the list.
type section struct {
	tag    uint64
	isUsed func(*store) bool
	write  func(*store, *writer)
	read   func(*store, *reader) // requires a new store
}

// Section tags are part of the snapshot format and must never be reused.
const (
	endTag       = 0
	databasesTag = 1
	scriptsTag   = 2
	librariesTag = 3
	generatorTag = 4
)

// sections is ordered by tag.
var sections = []section{
	{databasesTag, (*store).usesDatabases, (*store).writeDatabases, (*store).readDatabases},
	{scriptsTag, (*store).usesScripts, (*store).writeScripts, (*store).readScripts},
	{librariesTag, (*store).usesLibraries, (*store).writeLibraries, (*store).readLibraries},
	{generatorTag, (*store).usesGenerator, (*store).writeGenerator, (*store).readGenerator},
}

func (s *store) usedSections() []section {
	return slices.DeleteFunc(slices.Clone(sections), func(c section) bool { return !c.isUsed(s) })
}

func (s *store) writeSections(out *writer, used []section) {
	for _, c := range used {
		out.uvarint(c.tag)
		c.write(s, out)
	}
	out.uvarint(endTag)
}

func (s *store) readSections(in *reader) {
	for tag := in.uvarint(); tag != endTag; tag = in.uvarint() {
		i := slices.IndexFunc(sections, func(c section) bool { return c.tag == tag })
		if i < 0 {
			in.fail(fmt.Errorf("unknown section %d, written by a newer version", tag))
			return
		}
		sections[i].read(s, in)
	}
}

// usesDatabases reports whether multiple databases are enabled. Until they are, only database 0 contains keys.
func (s *store) usesDatabases() bool { return s.numbers != 0 }

// writeDatabases writes the database bitmask, then the index and contents of each used database other than 0, then a zero terminator.
func (s *store) writeDatabases(out *writer) {
	out.uvarint(s.numbers)
	for i := 1; i <= s.highest; i++ {
		if d := &s.databases[i]; d.isUsed() {
			out.uvarint(uint64(i))
			out.uvarint(uint64(d.values.Len()))
			d.writeValues(out)
			d.removed.write(out)
			d.expires.write(out)
			d.writeCollections(out)
		}
	}
	out.uvarint(0)
}

func (s *store) readDatabases(in *reader) {
	s.numbers = in.uvarint()
	for i := in.uvarint(); i != 0; i = in.uvarint() {
		if i >= databaseCount {
			in.fail(fmt.Errorf("database %d is out of range: this binary supports %d databases", i, databaseCount))
			return
		}
		d := &s.databases[i]
		s.highest = max(s.highest, int(i))
		d.readValues(in, in.uvarint())
		d.removed.read(in)
		d.expires.read(in)
		d.readCollections(in, s.freezes)
	}
}
