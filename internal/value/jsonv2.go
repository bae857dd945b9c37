//go:build go1.27 && goexperiment.jsonv2

package value

import (
	"encoding/json/v2"
	"reflect"
)

// Since Go 1.27, encoding/json also calls the methods of these interfaces.
var unmarshalerFrom, marshalerTo = reflect.TypeFor[json.UnmarshalerFrom](), reflect.TypeFor[json.MarshalerTo]()
