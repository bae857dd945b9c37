package smtest

import (
	"reflect"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
)

// probeKind selects the commands that a probe adds to the generated ones.
type probeKind struct {
	description string
	// isThorough adds repeats, unknown values and the parts of fields, and checks the invariants.
	isThorough bool
	// restored, if set, receives a snapshot after each variant. The probe then adds the values that encodings tend to lose.
	restored *replica
}

var (
	basicProbe    = probeKind{description: "commands with an omitted or negative field"}
	thoroughProbe = probeKind{description: "repeated commands, and commands with a zero, negative, nil or unknown value", isThorough: true}
)

const (
	// unknownNumber and unknownText are unlikely to be an ID or a constant of the service. The number is harmless as a size.
	unknownNumber = 101
	unknownText   = "unknown"
	// mediumTextBytes is tried first. It reveals quadratic growth, with which largeTextBytes would exhaust the memory.
	mediumTextBytes = 2000
	// largeTextBytes exceeds a 16-bit length, and the line limit of a bufio.Scanner.
	largeTextBytes = 70_000
	// variantDepth limits the nesting of the values that are varied.
	variantDepth = 5
)

// variants returns the variants of a command that pass Validate. Each has one changed value.
func (k probeKind) variants(d *typed.Declaration, command []byte) (variants [][]byte) {
	args := reflect.New(argumentsOf(d)).Elem()
	if _, encoded, err := typed.Split(command); err != nil || d.ParseArgs(encoded, args) != nil {
		return nil
	}
	depth := 1
	if k.isThorough {
		depth = variantDepth
	}
	k.vary(args, depth, func() {
		_ = guarded(func() error { // a node rejects the command if Validate panics
			variant, err := d.Encode(args)
			if err == nil {
				variants = append(variants, variant)
			}
			return nil
		})
	})
	return variants
}

// vary calls try with each replacement of v and of its parts, and restores them.
func (k probeKind) vary(v reflect.Value, depth int, try func()) {
	if !v.CanSet() {
		return
	}
	drawn := value.Addressable(v)
	for _, replacement := range k.replacements(v) {
		v.Set(replacement.Convert(v.Type()))
		try()
	}
	v.Set(drawn)
	switch {
	case depth == 0:
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			k.vary(field, depth-1, try)
		}
	case !k.isThorough:
	case v.Kind() == reflect.Pointer && !v.IsNil():
		k.vary(v.Elem(), depth-1, try)
	case (v.Kind() == reflect.Slice || v.Kind() == reflect.Array) && v.Len() > 0:
		k.vary(v.Index(v.Len()-1), depth-1, try)
	case v.Kind() == reflect.Map && v.Len() > 0:
		key := slices.MinFunc(v.MapKeys(), func(a, b reflect.Value) int { return strings.Compare(showValue(a), showValue(b)) })
		original, elem := v.MapIndex(key), reflect.New(v.Type().Elem()).Elem()
		elem.Set(original)
		k.vary(elem, depth-1, func() {
			v.SetMapIndex(key, elem)
			try()
		})
		v.SetMapIndex(key, original)
	}
}

func (k probeKind) replacements(v reflect.Value) []reflect.Value {
	list := []reflect.Value{reflect.Zero(v.Type())}
	if v.CanInt() {
		list = append(list, reflect.ValueOf(-1))
	}
	switch {
	case !k.isThorough:
	case v.CanInt(), v.CanUint():
		list = append(list, reflect.ValueOf(unknownNumber))
	case v.CanFloat():
		list = append(list, reflect.ValueOf(-1))
	case v.Kind() == reflect.String:
		list = append(list, reflect.ValueOf(unknownText))
	}
	isText := v.Kind() == reflect.String || reflect.TypeFor[[]byte]().AssignableTo(v.Type())
	switch {
	case k.restored == nil:
	case isText:
		list = append(list, reflect.ValueOf(strings.Repeat("x", mediumTextBytes)))
		list = append(list, reflect.ValueOf(strings.Repeat("x", largeTextBytes)), reflect.ValueOf("a b,c=d:e\t\"é\"\nf"))
	case !k.restored.failsPedantically(): // a large number may exhaust the memory, which cannot be just a warning
	case v.CanInt(), v.CanUint():
		list = append(list, reflect.ValueOf(int64(1<<53+1))) // fits neither 32 bits nor a float64
	}
	return list
}
