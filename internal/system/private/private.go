// Package private lets Connect's packages call methods of a public type that are not part of its public API.
//
// The methods are declared on a view: an unexported type with the same fields. The public type names its view by
// embedding [Access], under an unexported alias. Other modules cannot import this package, so they cannot obtain a view.
//
// The view of a type T with many methods is a pointer to a type defined as T. If it embedded T, every importing package would
// compile two wrappers for each method of T.
package private

// Access declares V as the view of the struct that embeds it. It takes no space, unless it is the last field.
type Access[V any] struct{}

func (Access[V]) view(V) {}

// Of returns the view of x. It does not allocate.
func Of[T interface{ view(V) }, V interface{ Wrap(T) V }](x T) V {
	var v V
	return v.Wrap(x)
}

// Static returns an empty view of T, for the methods that do not use their receiver.
func Static[T interface{ view(V) }, V any]() (v V) { return v }
