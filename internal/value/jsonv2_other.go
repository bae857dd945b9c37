//go:build !goexperiment.jsonv2

package value

import "reflect"

// These interfaces are nil, because GOEXPERIMENT=nojsonv2 removes encoding/json/v2.
var unmarshalerFrom, marshalerTo reflect.Type
