package value

import "reflect"

// AppendElement appends v, which must be addressable, as a snapshot encodes an element of a map. It fails for the values that
// would make a snapshot fail.
func (t *Type) AppendElement(dst []byte, v reflect.Value) ([]byte, error) {
	e := encoder{out: dst, isState: true, omitsZeros: true}
	t.encode(&e, address(v))
	return e.out, e.err
}

// ParseElement decodes the output of AppendElement into v, which must be addressable and zero.
func (t *Type) ParseElement(src []byte, v reflect.Value) error {
	return t.parseAll(&decoder{buffer: src, isState: true, omitsZeros: true, fromService: true, budget: noBudgetLimit}, v)
}
