//go:build goexperiment.jsonv2

package value

import (
	"encoding/json/v2"
	"reflect"
)

// Package encoding/json also calls the methods of these interfaces.
var unmarshalerFrom, marshalerTo = reflect.TypeFor[json.UnmarshalerFrom](), reflect.TypeFor[json.MarshalerTo]()
