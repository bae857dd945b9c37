package forms

import (
	"strconv"
	"time"

	sm "github.com/connectraft/connect/statemachine"
)

func lengthKey(name string) sm.Key {
	if name == "" {
		return ""
	}
	return sm.NewKey(len(name), name)
}

func mixedKey(name string) sm.Key {
	if n, err := strconv.Atoi(name); err == nil {
		return sm.NewKey(n)
	}
	return sm.NewKey(name)
}

var (
	byLength     = sm.Index("length", names, lengthKey)
	byMixed      = sm.Index("mixed", names, mixedKey)
	byRaw        = sm.Index("raw", names, func(name string) sm.Key { return sm.Key(name) }) // want warning Use statemachine.NewKey
	unused       = sm.Index("unused", names, lengthKey).Unique()                            // want warning no service registers unused
	onlyQueried  = sm.Index("queried", names, lengthKey)                                    // want warning no service registers onlyQueried
	ForImporters = sm.Index("exported", names, lengthKey)

	RegistryIndexes = []sm.On[*Registry]{byLength, byMixed.Since(2), byRaw}
)

func (r *Registry) query(name string, size uint8, part any, key sm.Key) {
	onlyQueried.List(r, key)
	byLength.Get(r, sm.NewKey(size, name))
	byLength.Get(r, sm.NewKey(part, name))
	byLength.Range(r, sm.Key(""), sm.NewKey(key, 1))
	byMixed.List(r, sm.NewKey(name))
	byMixed.List(r, sm.NewKey(true)) // want warning no row matches
	byLength.List(r, sm.NewKey("3")) // want warning the parts [string], but the index has [integer string]
	byLength.List(r, sm.Key(name))   // want warning Use statemachine.NewKey
	prefix := sm.NewKey(3, size)
	byLength.Scan(r, prefix, prefix.End()) // want warning no row matches
}

type uuid [16]byte

func keysOfAllTypes[T any, B ~byte](part T, digest []B, done *time.Time, tags []string, parts []any) {
	sm.NewKey(part, digest, done, &done, nil, 1.5, 'a', 1 < 2, uuid{}, new(sm.NewKey()), time.Second)
	sm.NewKey(parts...)
	sm.NewKey(strconv.Atoi("1"))
	sm.NewKey(1, tags)      // want a part of type []string
	sm.NewKey(&tags)        // want a part of type *[]string
	sm.NewKey(parts)        // want a part of type []any
	sm.NewKey(struct{}{})   // want a part of type struct{}
	sm.NewKey([2]int{1, 2}) // want a part of type [2]int
	sm.NewKey(1i)           // want a part of type complex128
}

func (r *Registry) count(size *int) {
	byLength.CountFrom(r, sm.NewKey(size))
	byLength.CountFrom(r, sm.NewKey(1.5)) // want warning the parts [float]
}
