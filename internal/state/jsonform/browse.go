package jsonform

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"reflect"
	"slices"

	"github.com/connectraft/connect/internal/protocol/listing"
	"github.com/connectraft/connect/internal/state/backing"
	"github.com/connectraft/connect/internal/state/value"
)

const (
	// rowBytes is the approximate size above which a struct, list or map is split into a row for each of its parts.
	rowBytes = 4 << 10
	// valueBytesMax limits a row that cannot be split.
	valueBytesMax = 1 << 20
	// goMapEntriesMax limits the Go maps that are listed, because each page has to sort all their keys.
	goMapEntriesMax = 10_000
	// browseDepthMax limits the levels below the selected path, which also ends pointer cycles.
	browseDepthMax = 32
)

// Browse returns a page of the rows that r selects in state, which must be addressable. The position of a row is its path below the
// selection. The work is proportional to the page, not to the state.
func (t *Type) Browse(state reflect.Value, r listing.Request) (listing.Page, error) {
	segments, pathErr := splitPath(r.Path)
	resume, positionErr := splitPath(r.Position)
	if err := errors.Join(pathErr, positionErr); err != nil {
		return listing.Page{}, err
	}
	at := located{Type: t, v: state}
	for _, segment := range segments {
		child, err := at.indirect().child(segment)
		if err != nil {
			return listing.Page{}, fmt.Errorf("%s/: %w", at.path, err)
		}
		at = child
	}
	if len(resume) == 0 && r.From != "" {
		resume = []string{unquoteBound(r.From)}
	}
	b := browser{request: r, root: at.path}
	var err error
	if r.To != "" {
		err = b.split(at.indirect(), resume, r.To, 0)
	} else {
		err = b.visit(at, resume, 0)
	}
	return b.page, err
}

// browser fills one page. root is the selected path.
type browser struct {
	request listing.Request
	root    string
	page    listing.Page
	scratch []byte // the last value, which the page has copied
}

// visit adds the rows of l, starting at the relative path resume.
func (b *browser) visit(l located, resume []string, depth int) error {
	target := l.indirect()
	isComposite := target.kind >= value.KindStruct && target.kind < value.KindPointer
	switch {
	case len(resume) > 0:
		return b.split(target, resume, "", depth)
	case !l.v.IsValid():
	case isComposite && (l.path == "" || l.stored.Exceeds(l.v, rowBytes)):
		return b.split(target, nil, "", depth)
	default:
		var encoded []byte
		// A composite has just been measured.
		if isComposite || !l.stored.Exceeds(l.v, valueBytesMax) {
			encoded = l.AppendJSON(b.scratch[:0], l.v)
			b.scratch = encoded
		}
		if encoded == nil || len(encoded) > valueBytesMax {
			b.add(l, listing.Value{Omitted: "the value exceeds 1 MiB"})
		} else {
			b.add(l, listing.Value{Value: encoded})
		}
	}
	return nil
}

// split visits the parts of l, from the relative path resume up to the key to. Both may be empty.
func (b *browser) split(l located, resume []string, to string, depth int) error {
	var first, end reflect.Value
	var firstErr, endErr error
	if len(resume) > 0 {
		first, firstErr = l.parseSegment(resume[0])
	}
	if to != "" {
		end, endErr = l.parseSegment(unquoteBound(to))
	}
	switch err := cmp.Or(firstErr, endErr); {
	case err != nil:
		return fmt.Errorf("%s/: %w", l.path, err)
	case !l.v.IsValid():
		return nil
	case depth == browseDepthMax:
		b.add(l, listing.Value{Omitted: "nested too deeply; select this path"})
		return nil
	case l.kind == value.KindMap && l.v.Len() > goMapEntriesMax:
		b.add(l, listing.Value{Omitted: fmt.Sprintf("a Go map with %d entries; select one key, or use statemachine.Map", l.v.Len())})
		return nil
	}
	for key, child := range l.children(first) {
		if end.IsValid() && l.sortKey(key) >= l.sortKey(end) {
			break
		}
		var below []string
		if key.Equal(first) {
			below = resume[1:]
		}
		if err := b.visit(child, below, depth+1); err != nil || b.page.Next != "" {
			return err
		}
	}
	return nil
}

func (b *browser) add(l located, row listing.Value) {
	row.Group, row.Path = b.request.Group, cmp.Or(l.path, "/")
	b.page.Add(row, l.path[len(b.root):], b.request.Limit)
}

// children yields the parts of a struct, list or map in order, with keys like those of parseSegment. It starts at first if that is valid.
func (l located) children(first reflect.Value) iter.Seq2[reflect.Value, located] {
	start := 0
	if l.key == nil && first.IsValid() {
		start = int(first.Int())
	}
	return func(yield func(reflect.Value, located) bool) {
		yieldEntry := func(key, elem reflect.Value) bool {
			return yield(key, located{l.elem, elem, joinPath(l.path, l.key.KeyText(key))})
		}
		switch l.kind {
		case value.KindSorted:
			if listed, ok := l.listed(); ok {
				listed.EachListed(first, yieldEntry)
			} else {
				sorted(l.v).EachFrom(first, yieldEntry)
			}
		case value.KindMap:
			l.eachOfGoMap(first, yieldEntry)
		case value.KindStruct:
			for _, f := range l.fields {
				if f.index >= start && !yield(reflect.ValueOf(f.index), located{f.Type, l.v.Field(f.index), joinPath(l.path, f.name)}) {
					return
				}
			}
		default:
			for i := start; i < l.v.Len(); i++ {
				if !yield(reflect.ValueOf(i), located{l.elem, l.v.Index(i), fmt.Sprintf("%s/%d", l.path, i)}) {
					return
				}
			}
		}
	}
}

// eachOfGoMap is like [value.Sorted.EachFrom].
func (l located) eachOfGoMap(first reflect.Value, yield func(key, elem reflect.Value) bool) {
	keys := make(map[string]reflect.Value, l.v.Len())
	for _, key := range l.v.MapKeys() {
		keys[l.sortKey(key)] = key
	}
	order, start := slices.Sorted(maps.Keys(keys)), 0
	if first.IsValid() {
		start, _ = slices.BinarySearch(order, l.sortKey(first))
	}
	for _, sortKey := range order[start:] {
		if key := keys[sortKey]; !yield(value.Addressable(key), value.Addressable(l.v.MapIndex(key))) {
			return
		}
	}
}

// sortKey returns a string that sorts like a key of t. Keys without a natural order sort by their text.
func (t *Type) sortKey(key reflect.Value) string {
	if key.CanInt() || key.CanUint() || key.Kind() == reflect.String {
		return backing.SortKey(key.Interface())
	}
	return t.key.KeyText(value.Addressable(key))
}
