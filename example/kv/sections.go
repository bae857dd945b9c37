package main

import (
	"fmt"
	"slices"
)

// section is a part of the state that release 5b328008 does not have. A snapshot has only the sections that are in use, each after its
// tag, and then a zero.
type section struct {
	tag    uint64
	isUsed func(*store) bool
	write  func(*store, *writer)
	read   func(*store, *reader) // into a new store
}

// The tags of the sections. Never use one again for something else.
const (
	endTag       = 0
	databasesTag = 1
	scriptsTag   = 2
	librariesTag = 3
	generatorTag = 4
)

// sections has all sections, in the order of their tags.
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
		out.number(c.tag)
		c.write(s, out)
	}
	out.number(endTag)
}

func (s *store) readSections(in *reader) {
	for tag := in.number(); tag != endTag; tag = in.number() {
		i := slices.IndexFunc(sections, func(c section) bool { return c.tag == tag })
		if i < 0 {
			in.fail(fmt.Errorf("unknown section %d, written by a newer version", tag))
			return
		}
		sections[i].read(s, in)
	}
}

// usesDatabases reports whether the databases are parted. Until then only the first has keys.
func (s *store) usesDatabases() bool { return s.numbers != 0 }

// writeDatabases writes which numbers are databases, the databases after the first that are in use, each after its number, and a zero.
func (s *store) writeDatabases(out *writer) {
	out.number(s.numbers)
	for i := 1; i <= s.highest; i++ {
		if d := &s.databases[i]; d.isUsed() {
			out.number(uint64(i))
			out.number(uint64(d.values.Len()))
			d.writeValues(out)
			d.removed.write(out)
			d.expires.write(out)
			d.writeCollections(out)
		}
	}
	out.number(0)
}

func (s *store) readDatabases(in *reader) {
	s.numbers = in.number()
	for i := in.number(); i != 0; i = in.number() {
		if i >= databaseCount {
			in.fail(fmt.Errorf("database %d is out of range: this binary supports %d databases", i, databaseCount))
			return
		}
		d := &s.databases[i]
		s.highest = max(s.highest, int(i))
		d.readValues(in, in.number())
		d.removed.read(in)
		d.expires.read(in)
		d.readCollections(in, s.freezes)
	}
}
