//go:build !go1.27 || !goexperiment.jsonv2

package value

import "reflect"

// These interfaces are nil, because this version of Go lacks encoding/json/v2.
var unmarshalerFrom, marshalerTo reflect.Type
