package main

import (
	"errors"
	"strconv"

	"github.com/connectraft/connect/example/kv/internal/sorted"
)

// hash is a Redis hash, ordered by field name.
type hash struct {
	collectionMeta
	fields sorted.Map[string, string]
}

func (*hash) kind() kind        { return hashKind }
func (h *hash) size() int       { return h.fields.Len() }
func (*hash) empty() collection { return new(hash) }

func (h *hash) copy() collection { return &hash{h.collectionMeta, *h.fields.Copy()} }

func (h *hash) set(field, text string) {
	h.fields.Set(field, text)
	h.changes++
}

func (h *hash) remove(field string) bool {
	_, ok := h.fields.Delete(field)
	if ok {
		h.countRemoval()
	}
	return ok
}

func (h *hash) write(out *writer) {
	out.uvarint(uint64(h.fields.Len()))
	h.fields.Scan(func(field, text string) bool {
		out.text(field)
		out.text(text)
		return out.err == nil
	})
}

func (h *hash) read(in *reader) {
	for count := in.uvarint(); count > 0 && in.err == nil; count-- {
		field := in.text()
		h.fields.Set(field, in.text())
	}
}

var (
	errHashInteger = errors.New("hash value is not an integer")
	errNotFinite   = errors.New("value is NaN or Infinity")
	errHashFloat   = errors.New("hash value is not a float")
)

var hashCommands = []command{
	write("hset key field value [field value...]", setFields),
	write("hmset key field value [field value...]", setFieldsOK),
	write("hsetnx key field value", setNewField),
	write("hdel key field...", removeMembers[*hash]),
	write("hincrby key field increment", incrementField),
	write("hincrbyfloat key field increment", incrementFieldFloat),
	read("hget key field", onKey(getField)),
	read("hmget key field...", onKey(getFields)),
	read("hgetall key", allFields(true, true)),
	read("hkeys key", allFields(true, false)),
	read("hvals key", allFields(false, true)),
	read("hlen key", onKey(sizeOf[*hash])),
	read("hexists key field", onKey(hasField)),
	read("hstrlen key field", onKey(fieldLength)),
	read("hrandfield key [count] [WITHVALUES]", randomFields),
	read("hscan key cursor [MATCH pattern] [COUNT count]", scanFields),
}

func setFields(r *request) (any, error) {
	if r.Len()%2 == 0 {
		return nil, errArity(r.Name())
	}
	h, err := findForWrite[*hash](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	before := h.size()
	for i := 1; i < r.Len(); i += 2 {
		h.set(r.Arg(i), r.Arg(i+1))
	}
	r.save(r.Arg(0), h)
	return h.size() - before, nil
}

func setFieldsOK(r *request) (any, error) {
	_, err := setFields(r)
	return okResponse, err
}

func setNewField(r *request) (any, error) {
	h, err := findForWrite[*hash](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	if _, exists := h.fields.Get(r.Arg(1)); exists {
		return 0, nil
	}
	h.set(r.Arg(1), r.Arg(2))
	r.save(r.Arg(0), h)
	return 1, nil
}

func incrementField(r *request) (any, error) {
	by, ok := parseInteger(r.Arg(2))
	if !ok {
		return nil, errNotInteger
	}
	h, err := findForWrite[*hash](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	text, exists := h.fields.Get(r.Arg(1))
	n, err := addInteger(text, exists, by, errHashInteger)
	if err != nil {
		return nil, err
	}
	h.set(r.Arg(1), strconv.FormatInt(n, 10))
	r.save(r.Arg(0), h)
	return n, nil
}

func incrementFieldFloat(r *request) (any, error) {
	by, ok := parseLongDouble(r.hexToDecimal(r.Arg(2)))
	if !ok {
		return nil, errNotFloat
	}
	if by.IsInf() {
		return nil, errNotFinite
	}
	h, err := findForWrite[*hash](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	text, exists := h.fields.Get(r.Arg(1))
	if !exists {
		text = "0"
	}
	sum, err := addFloats(r.hexToDecimal(text), r.hexToDecimal(r.Arg(2)))
	if err == errNotFloat {
		return nil, errHashFloat
	}
	if err != nil {
		return nil, err
	}
	h.set(r.Arg(1), sum)
	r.save(r.Arg(0), h)
	return sum, nil
}

func getField(r *request, h *hash) (any, error) {
	return orNull(h.fields.Get(r.Arg(1))), nil
}

func getFields(r *request, h *hash) (any, error) {
	var values arrayBuilder
	for i := 1; i < r.Len(); i++ {
		values.addOrNull(h.fields.Get(r.Arg(i)))
	}
	return values.result()
}

func allFields(names, values bool) func(*request) (any, error) {
	return onKey(func(r *request, h *hash) (any, error) {
		var all arrayBuilder
		h.fields.Scan(func(field, text string) bool {
			return (!names || all.add(field)) && (!values || all.add(text))
		})
		if names && values {
			return all.asMap()
		}
		return all.result()
	})
}

func hasField(r *request, h *hash) (any, error) {
	_, exists := h.fields.Get(r.Arg(1))
	return boolToInt(exists), nil
}

func fieldLength(r *request, h *hash) (any, error) {
	text, _ := h.fields.Get(r.Arg(1))
	return len(text), nil
}

func randomFields(r *request) (any, error) {
	p, err := r.parseSampleArgs("withvalues")
	if err != nil {
		return nil, err
	}
	h, err := find[*hash](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	return p.response(r, h.size(), func(all *arrayBuilder, i int) {
		field, text, _ := h.fields.GetAt(i)
		all.add(field)
		if p.withValues {
			all.add(text)
		}
	})
}

func scanFields(r *request) (any, error) {
	return scanCollection(r, func(h *hash, s *scan) scanSource {
		return scanSource{h.size(), h.stamp(), h.since, func(page *arrayBuilder, i int) {
			if field, text, _ := h.fields.GetAt(i); s.matches(field) {
				page.add(field)
				page.add(text)
			}
		}}
	})
}
