package value

import (
	"cmp"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"strings"
)

// Object is a JSON object in an OpenAPI 3.1 document.
type Object = map[string]any

// Schemas describes the JSON form of types in JSON Schema. It mirrors ParseJSON and ParseFields for requests, and Tree and AppendJSON
// for responses. Alternative spellings that the parsers tolerate, such as field names in another case, are not described.
type Schemas struct {
	// Components has the schemas of named composite types. Other schemas refer to them, which also ends the recursion for a
	// recursive type. Entries that the caller adds first keep their names.
	Components Object

	names map[component]string
}

// component identifies an entry of Components. A type has separate schemas for requests and responses, because all fields of a
// request are optional.
type component struct {
	goType  reflect.Type
	isInput bool
}

// NewSchemas returns an empty set of schemas.
func NewSchemas() *Schemas { return &Schemas{Components: Object{}, names: map[component]string{}} }

// Ref returns a reference to an entry of Components.
func Ref(name string) Object { return Object{"$ref": "#/components/schemas/" + name} }

// Input returns the schema of a request body.
func (s *Schemas) Input(t *Type) Object { return s.of(t, true) }

// Output returns the schema of a response body.
func (s *Schemas) Output(t *Type) Object { return s.of(t, false) }

func (s *Schemas) of(t *Type, isInput bool) Object {
	if t.kind < kindStruct {
		return t.scalarSchema(isInput)
	}
	if t.goType.Name() == "" {
		return s.composite(t, isInput)
	}
	c := component{t.goType, isInput}
	if s.names[c] == "" {
		name := s.unusedName(c)
		s.names[c], s.Components[name] = name, Object{} // reserved before the type's parts are visited
		s.Components[name] = s.composite(t, isInput)
	}
	return Ref(s.names[c])
}

// notInName matches what the name of a component omits: package paths in type arguments, and characters that OpenAPI forbids.
var notInName = regexp.MustCompile(`([\w./~%-]+\.|\W)+`)

// unusedName turns Page[example.com/shop.Item] into Page_Item or Page_ItemInput, and appends a number if that name is taken.
func (s *Schemas) unusedName(c component) string {
	base := cmp.Or(strings.Trim(notInName.ReplaceAllString(c.goType.Name(), "_"), "_"), "Type")
	if c.isInput {
		base += "Input"
	}
	name := base
	for n := 2; s.Components[name] != nil; n++ {
		name = base + strconv.Itoa(n)
	}
	return name
}

func (t *Type) scalarSchema(isInput bool) Object {
	if t.isText && t.kind != kindTime {
		return Object{"type": "string"}
	}
	switch t.kind {
	case kindBool:
		return Object{"type": "boolean"}
	case kindInt:
		largest := int64(math.MaxInt64) >> (64 - t.goType.Bits())
		return Object{"type": "integer", "format": "int" + strconv.Itoa(t.goType.Bits()), "minimum": -largest - 1, "maximum": largest}
	case kindUint:
		largest := uint64(math.MaxUint64) >> (64 - t.goType.Bits())
		return Object{"type": "integer", "format": "uint" + strconv.Itoa(t.goType.Bits()), "minimum": 0, "maximum": largest}
	case kindFloat32, kindFloat64:
		if isInput {
			return Object{"type": "number"}
		}
		return Object{"anyOf": []Object{{"type": "number"}, {"type": "string", "enum": []string{"NaN", "+Inf", "-Inf"}}}}
	case kindBytes:
		return nullable(Object{"type": "string", "contentEncoding": "base64"})
	case kindBinary:
		return Object{"type": "string", "contentEncoding": "base64"}
	case kindTime:
		return nullable(Object{"type": "string", "format": "date-time"})
	case kindDuration:
		return Object{"type": "string", "description": "A duration such as 1m30s."}
	}
	return Object{"type": "string"}
}

func (s *Schemas) composite(t *Type, isInput bool) Object {
	if t.kind == kindStruct {
		return s.structure(t, isInput)
	}
	elem := s.of(t.elem, isInput)
	switch t.kind {
	case kindPointer:
		return nullable(elem)
	case kindSlice:
		return nullable(Object{"type": "array", "items": elem})
	case kindArray:
		return Object{"type": "array", "items": elem, "minItems": t.goType.Len(), "maxItems": t.goType.Len()}
	}
	entries := Object{"type": "object", "additionalProperties": elem}
	if t.key.kind == kindInt || t.key.kind == kindUint {
		entries["propertyNames"] = t.key.quotedSchema()
	}
	if t.kind == kindSorted && !isInput { // unlike a Go map, it is never nil
		return entries
	}
	return nullable(entries)
}

func (s *Schemas) structure(t *Type, isInput bool) Object {
	properties, required := Object{}, []string{}
	for i := range t.fields {
		f := &t.fields[i]
		properties[f.name] = s.field(f, isInput)
		isOptional := f.tag.omitZero || (f.tag.omitEmpty && isEmpty(reflect.Zero(f.goType)))
		if !isOptional {
			required = append(required, f.name)
		}
	}
	if isInput {
		return Object{"type": "object", "properties": properties, "additionalProperties": false}
	}
	// Additional properties stay allowed, because a later version of the service may add fields.
	return Object{"type": "object", "properties": properties, "required": required}
}

func (s *Schemas) field(f *field, isInput bool) Object {
	quoted := f.quotedType()
	switch {
	case quoted == nil:
		return s.of(f.Type, isInput)
	case f.kind == kindPointer:
		return nullable(quoted.quotedSchema())
	}
	return quoted.quotedSchema()
}

// quotedSchema describes a boolean, number or string that is written inside a JSON string.
func (t *Type) quotedSchema() Object {
	switch t.kind {
	case kindBool:
		return Object{"type": "string", "enum": []string{"true", "false"}}
	case kindInt:
		return Object{"type": "string", "pattern": "^-?(0|[1-9][0-9]*)$"}
	case kindUint:
		return Object{"type": "string", "pattern": "^(0|[1-9][0-9]*)$"}
	}
	return Object{"type": "string", "contentMediaType": "application/json"}
}

func nullable(schema Object) Object { return Object{"anyOf": []Object{schema, {"type": "null"}}} }

// Parameters returns the OpenAPI query parameters of a read.
func (s *Schemas) Parameters(args, response *Type) []Object {
	fields := args.fields
	if args.kind != kindStruct {
		fields = []field{{Type: args, name: "value"}} // ParseFields accepts any name
	}
	var parameters []Object
	for _, f := range fields {
		name := f.name
		if f.wordType().kind == kindBytes && !isCursor(name, response) {
			name += base64Suffix
		}
		schema := s.word(&f)
		if f.takesRest() {
			schema = Object{"type": "array", "items": schema}
		}
		parameters = append(parameters, Object{"name": name, "in": "query", "schema": schema})
	}
	return parameters
}

// word describes one value of a query parameter. A query string has no null; the client omits the parameter instead.
func (s *Schemas) word(f *field) Object {
	switch t := f.wordType(); {
	case t.kind == kindBytes:
		return Object{"type": "string", "contentEncoding": "base64"}
	case t.kind == kindTime:
		return Object{"type": "string", "format": "date-time"}
	case t.kind >= kindStruct:
		// With the schema of the value itself, generated clients would send name[field]=value instead of JSON.
		return Object{"type": "string", "contentMediaType": "application/json", "contentSchema": s.Input(t)}
	case f.quotedType() != nil && t.kind != kindString:
		return t.quotedSchema()
	default:
		return s.Input(t)
	}
}
