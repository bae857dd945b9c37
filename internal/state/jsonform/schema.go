package jsonform

import (
	"cmp"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/connectraft/connect/internal/state/value"
)

// Object is a JSON object in an OpenAPI 3.1 document.
type Object = map[string]any

// Schemas describes the JSON form of types in JSON Schema. It mirrors ParseJSON and ParseFields for requests, and AppendJSON
// for responses. Alternative spellings that the parsers tolerate, such as field names in another case, are not described.
// The parsers accept everything that an input schema allows, unless a type's own Unmarshal method rejects it, or encoding/json does
// in a field with JSONTag, or two names are one key of a map. The types must be results of HTTPForm.
type Schemas struct {
	// Components holds the schemas of named composite types. Other schemas refer to them, which also terminates recursive types.
	// Entries that the caller adds first keep their names.
	Components Object

	names map[component]string
}

// component identifies an entry of Components. A type has separate schemas for requests and responses, because all fields of a
// request are optional.
type component struct {
	goType  reflect.Type
	isInput bool
	mode    formMode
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
	if t.kind < value.KindStruct {
		return t.scalarSchema(isInput)
	}
	if t.goType.Name() == "" {
		return s.composite(t, isInput)
	}
	c := component{t.goType, isInput, t.mode}
	if s.names[c] == "" {
		name := s.unusedName(c)
		s.names[c], s.Components[name] = name, Object{} // reserved before the type's parts are visited
		s.Components[name] = s.composite(t, isInput)
	}
	return Ref(s.names[c])
}

// notInName matches the text removed from component names: package paths in type arguments, and characters that OpenAPI forbids.
var notInName = regexp.MustCompile(`([\w./~%-]+\.|\W)+`)

// unusedName turns Page[example.com/shop.Item] into Page_Item or Page_ItemInput, and appends a number if that name is taken.
// The form of encoding/json becomes Page_ItemJSON.
func (s *Schemas) unusedName(c component) string {
	base := cmp.Or(strings.Trim(notInName.ReplaceAllString(c.goType.Name(), "_"), "_"), "Type")
	if c.mode == modeStandard {
		base += "JSON"
	}
	if c.isInput {
		base += "Input"
	}
	name := base
	for n := 2; s.Components[name] != nil; n++ {
		name = base + strconv.Itoa(n)
	}
	return name
}

// These patterns allow only input that the parsers accept. The digits of a duration are limited, so that it cannot overflow.
const (
	base64Pattern   = `^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/]{2}==|[A-Za-z0-9+/]{3}=)?$`
	durationPattern = `^-?(0|([0-9]{1,5}(\.[0-9]+)?h|[0-9]{1,7}(\.[0-9]+)?(m|s|ms|us|µs|ns)){1,6})$`
)

func (t *Type) scalarSchema(isInput bool) Object {
	if t.isText && t.kind != value.KindTime {
		return Object{"type": "string", "description": "The text form of " + t.goType.String() + "."}
	}
	switch t.kind {
	case value.KindJSON:
		return Object{"description": "The JSON form of " + t.goType.String() + "."}
	case value.KindBool:
		return Object{"type": "boolean"}
	case value.KindInt:
		maxValue := int64(t.maxValue())
		return Object{"type": "integer", "format": "int" + strconv.Itoa(t.goType.Bits()), "minimum": -maxValue - 1, "maximum": maxValue}
	case value.KindUint:
		return Object{"type": "integer", "format": "uint" + strconv.Itoa(t.goType.Bits()), "minimum": 0, "maximum": t.maxValue()}
	case value.KindFloat32, value.KindFloat64:
		if isInput {
			return Object{"type": "number", "minimum": -t.largestFloat(), "maximum": t.largestFloat()}
		}
		return Object{"anyOf": []Object{{"type": "number"}, {"type": "string", "enum": []string{"NaN", "+Inf", "-Inf"}}}}
	case value.KindBytes:
		return nullable(base64Schema())
	case value.KindBinary:
		return base64Schema()
	case value.KindTime:
		return nullable(Object{"type": "string", "format": "date-time"})
	case value.KindDuration:
		schema := Object{"type": "string", "description": "A duration such as 1m30s."}
		if isInput {
			schema["pattern"] = durationPattern
		}
		return schema
	}
	return Object{"type": "string"}
}

func base64Schema() Object {
	return Object{"type": "string", "contentEncoding": "base64", "pattern": base64Pattern}
}

func (t *Type) maxValue() uint64 {
	if t.kind == value.KindInt {
		return math.MaxInt64 >> (64 - t.goType.Bits())
	}
	return math.MaxUint64 >> (64 - t.goType.Bits())
}

func (t *Type) largestFloat() float64 {
	if t.kind == value.KindFloat32 {
		return Shortest(math.MaxFloat32)
	}
	return math.MaxFloat64
}

func (s *Schemas) composite(t *Type, isInput bool) Object {
	if t.kind == value.KindStruct {
		return s.structure(t, isInput)
	}
	elem := s.of(t.elem, isInput)
	switch t.kind {
	case value.KindPointer:
		return nullable(elem)
	case value.KindSlice:
		return nullable(Object{"type": "array", "items": elem})
	case value.KindArray:
		return Object{"type": "array", "items": elem, "minItems": t.goType.Len(), "maxItems": t.goType.Len()}
	}
	entries := Object{"type": "object", "additionalProperties": elem}
	if t.key.kind <= value.KindUint {
		entries["propertyNames"] = t.key.quotedSchema(isInput)
	} else if isInput && t.key.kind != value.KindString {
		entries["propertyNames"] = s.text(t.key)
	}
	if t.kind == value.KindSorted && !isInput { // unlike a Go map, it is never nil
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
	case f.kind == value.KindPointer:
		return nullable(quoted.quotedSchema(isInput))
	}
	return quoted.quotedSchema(isInput)
}

// quotedSchema describes a boolean, number or string that is written inside a JSON string.
func (t *Type) quotedSchema(isInput bool) Object {
	switch {
	case t.kind == value.KindBool:
		return Object{"type": "string", "enum": []string{"true", "false"}}
	case t.kind == value.KindInt:
		return Object{"type": "string", "pattern": fmt.Sprintf("^(-?(%s)|-%d)$", upTo(t.maxValue()), t.maxValue()+1)}
	case t.kind == value.KindUint:
		return Object{"type": "string", "pattern": "^(" + upTo(t.maxValue()) + ")$"}
	case t.kind != value.KindString && isInput: // a float
		exponent := upTo(uint64(math.Log10(t.largestFloat())) - 1)
		return Object{"type": "string", "pattern": `^-?((0|[1-9][0-9]{0,20})(\.[0-9]+)?(e-[0-9]+)?|[0-9](\.[0-9]+)?e\+?(` + exponent + "))$"}
	}
	return Object{"type": "string", "contentMediaType": "application/json"}
}

// upTo returns the alternatives of a regular expression for the numbers from 0 to largest, without leading zeros.
func upTo(maxValue uint64) string {
	digits := strconv.FormatUint(maxValue, 10)
	alternatives, lowest := []string{"0", digits}, byte('1')
	if len(digits) > 1 {
		alternatives = append(alternatives, fmt.Sprintf("[1-9][0-9]{0,%d}", len(digits)-2))
	}
	for i, digit := range []byte(digits) { // the numbers of the same length that first differ at position i
		if digit > lowest {
			alternatives = append(alternatives, fmt.Sprintf("%s[%c-%c][0-9]{%d}", digits[:i], lowest, digit-1, len(digits)-i-1))
		}
		lowest = '0'
	}
	return strings.Join(alternatives, "|")
}

func nullable(schema Object) Object { return Object{"anyOf": []Object{schema, {"type": "null"}}} }

// Parameters returns the OpenAPI query parameters of a read.
func (s *Schemas) Parameters(args *Type) []Object {
	var parameters []Object
	for _, f := range args.parameters() {
		name := f.name
		if f.argType().kind == value.KindBytes && f.tag.inURL != value.Base64Tag {
			name += base64Suffix
		}
		schema := s.parameter(&f)
		if f.isVariadic() {
			schema = Object{"type": "array", "items": schema}
		}
		parameters = append(parameters, Object{"name": name, "in": "query", "schema": schema})
	}
	return parameters
}

// parameter describes one value of a query parameter. A query string has no null; the client omits the parameter instead.
func (s *Schemas) parameter(f *field) Object {
	switch t := f.argType(); {
	case t.kind == value.KindBytes:
		return base64Schema()
	case t.kind == value.KindTime:
		return Object{"type": "string", "format": "date-time"}
	case t.kind >= value.KindJSON:
		// With the schema of the value itself, generated clients would send name[field]=value instead of JSON.
		return s.text(t)
	case f.quotedType() != nil && t.kind != value.KindString:
		return t.quotedSchema(true)
	default:
		return s.Input(t)
	}
}

// text describes the string from which parseArg reads a value that is neither a boolean nor a number.
func (s *Schemas) text(t *Type) Object {
	if t.isScalar() {
		return s.Input(t)
	}
	return Object{"type": "string", "contentMediaType": "application/json", "contentSchema": s.Input(t)}
}
