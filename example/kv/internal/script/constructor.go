package script

import (
	"math/bits"

	"github.com/connectraft/connect/example/kv/internal/lualib"
	"github.com/connectraft/connect/example/kv/internal/syntax"
)

// itemsPerFlush is the number of positional items that C Lua buffers before storing them. They overwrite earlier fields with the same
// index.
const itemsPerFlush = 50

// constructorLevels accounts for the Go stack frame of a table constructor, which is larger than for other expressions.
const constructorLevels = 2

func (c *compiler) table(fields []syntax.Field) expression {
	c.descend(constructorLevels)
	defer c.descend(-constructorLevels)
	var rest func(*frame) []value
	keys, values := make([]expression, 0, len(fields)), make([]expression, 0, len(fields))
	items, sites := 0, make([]*site, len(fields))
	for i, field := range fields {
		switch {
		case field.Key != nil:
			sites[i] = c.site(field.Line)
			key, item := inOrder(field.Key, c.expression(field.Key), c.expression(field.Value))
			keys, values = append(keys, key), append(values, item)
		case i == len(fields)-1 && isMultiValue(field.Value):
			rest = c.multiValue(field.Value)
		default:
			keys, values = append(keys, nil), append(values, c.expression(field.Value))
			items++
		}
	}
	arraySize, hashSize := sizeHint(items), sizeHint(len(keys)-items)
	return func(f *frame) value {
		t, pending, stored := lualib.NewTable(&f.meter, arraySize, hashSize), make([]value, 0, min(items, itemsPerFlush)), 0
		for i, key := range keys {
			if key != nil {
				f.rawSet(sites[i], t, key(f), values[i](f))
			} else if pending = append(pending, values[i](f)); len(pending) == itemsPerFlush {
				f.store(t, stored, pending)
				pending, stored = pending[:0], stored+itemsPerFlush
			}
		}
		if rest != nil {
			more := rest(f)
			f.step(len(more))
			pending = append(pending, more...)
		}
		if len(pending) > 0 || rest != nil {
			f.store(t, stored, pending)
		}
		return t
	}
}

// store writes items to t's array part, starting at index after+1.
func (m *machine) store(t *lualib.Table, after int, items []value) {
	t.Reserve(&m.meter, after+len(items))
	for i, v := range items {
		t.Put(&m.meter, after+i+1, v)
	}
}

// sizeHint rounds count up to four significant bits, like the size hints of C Lua's NEWTABLE instruction.
func sizeHint(count int) int {
	unit := 1 << max(bits.Len(uint(count))-4, 0)
	return (count + unit - 1) / unit * unit
}
