package script

import (
	"math"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// negation is the operator code for unary minus.
const negation = '~'

// number coerces a number or numeric string to a float64.
func (m *machine) number(v value) (float64, bool) {
	switch v := v.(type) {
	case lua.LNumber:
		return float64(v), true
	case lua.LString:
		m.step(int(lualib.ParseSteps(string(v))))
		return lualib.ParseNumber(string(v))
	}
	return 0, false
}

// text coerces a string or number to a string.
func (m *machine) text(v value) (string, bool) {
	switch v := v.(type) {
	case lua.LString:
		return string(v), true
	case lua.LNumber:
		m.step(numberSteps)
		return lualib.FormatNumber(float64(v)), true
	}
	return "", false
}

func (m *machine) metatable(v value) *lualib.Table {
	switch v := v.(type) {
	case *lualib.Table:
		return v.Metatable
	case lua.LString:
		return m.libraries.StringMeta
	}
	return nil
}

func (m *machine) metamethod(v value, event string) value {
	if meta := m.metatable(v); meta != nil {
		m.step(lookupSteps)
		return meta.RawGetString(event)
	}
	return lua.LNil
}

func (f *frame) callMetamethod(at *site, method value, args ...value) value {
	f.at = &site{line: at.line}
	return nth(f.call(method, args), 0)
}

// binaryMetamethod calls the metamethod of either operand. ok is false if they have none.
func (f *frame) binaryMetamethod(at *site, event string, a, b value) (_ value, ok bool) {
	method := f.metamethod(a, event)
	if method == lua.LNil {
		method = f.metamethod(b, event)
	}
	if method == lua.LNil {
		return nil, false
	}
	return f.callMetamethod(at, method, a, b), true
}

func (f *frame) arithmetic(at *site, operator byte, a, b value) value {
	x, isNumber := f.number(a)
	if y, ok := f.number(b); ok && isNumber {
		if operator == '^' {
			return lua.LNumber(lualib.Power(&f.meter, x, y))
		}
		return lua.LNumber(calculate(operator, x, y))
	}
	events := [...]string{"__add", "__sub", "__mul", "__div", "__mod", "__pow", "__unm"}
	result, ok := f.binaryMetamethod(at, events[strings.IndexByte("+-*/%^~", operator)], a, b)
	if !ok && isNumber {
		f.failOperand(at, 1, "perform arithmetic on", b)
	} else if !ok {
		f.failOperand(at, 0, "perform arithmetic on", a)
	}
	return result
}

// calculate applies an arithmetic operator. Results are bit-identical on all architectures; NaNs match amd64.
func calculate(operator byte, x, y float64) (result float64) {
	switch operator {
	case '+':
		result = x + y
	case '-':
		result = x - y
	case '*':
		result = x * y
	case '/':
		result = x / y
	case '%':
		result = lualib.Modulo(x, y)
	case negation:
		return math.Float64frombits(math.Float64bits(x) ^ 1<<63)
	}
	switch {
	case !math.IsNaN(result):
		return result
	case math.IsNaN(x):
		return x
	case math.IsNaN(y):
		return y
	}
	return math.Float64frombits(0xfff8 << 48)
}

func (m *machine) rawEqual(a, b value) bool {
	if text, ok := a.(lua.LString); ok {
		other, ok := b.(lua.LString)
		m.step(min(len(text), len(other)) / compareBytes)
		return ok && text == other
	}
	return a == b
}

func (f *frame) equal(at *site, a, b value) bool {
	if f.rawEqual(a, b) {
		return true
	}
	_, isTable := a.(*lualib.Table)
	if !isTable || b.Type() != lua.LTTable {
		return false
	}
	result, _ := f.comparisonMetamethod(at, "__eq", a, b)
	return result
}

// comparisonMetamethod calls a metamethod that both operands share. ok is false if there is none.
func (f *frame) comparisonMetamethod(at *site, event string, a, b value) (result, ok bool) {
	method := f.metamethod(a, event)
	if method == lua.LNil || !f.rawEqual(method, f.metamethod(b, event)) {
		return false, false
	}
	return isTrue(f.callMetamethod(at, method, a, b)), true
}

func (f *frame) less(at *site, a, b value, orEqual bool) bool {
	switch x := a.(type) {
	case lua.LNumber:
		if y, ok := b.(lua.LNumber); ok {
			return x < y || orEqual && x == y
		}
	case lua.LString:
		if y, ok := b.(lua.LString); ok {
			f.step(min(len(x), len(y)) / compareBytes)
			order := strings.Compare(string(x), string(y))
			return order < 0 || orEqual && order == 0
		}
	}
	if a.Type() != b.Type() {
		f.fail(at, "attempt to compare "+a.Type().String()+" with "+b.Type().String())
	}
	if orEqual {
		if result, ok := f.comparisonMetamethod(at, "__le", a, b); ok {
			return result
		}
		a, b = b, a
	}
	result, ok := f.comparisonMetamethod(at, "__lt", a, b)
	if !ok {
		f.fail(at, "attempt to compare two "+a.Type().String()+" values")
	}
	return result != orEqual
}

func (f *frame) length(at *site, v value) value {
	switch v := v.(type) {
	case lua.LString:
		return lua.LNumber(len(v))
	case *lualib.Table:
		return lua.LNumber(f.border(v))
	}
	f.failOperand(at, 0, "get length of", v)
	return nil
}

// concatenate evaluates a chain of .. operators from right to left. It overwrites values.
func (f *frame) concatenate(at *site, values []value) value {
	for last := len(values) - 1; last > 0; {
		first := last + 1
		for first > 0 && lua.LVCanConvToString(values[first-1]) {
			first--
		}
		if first < last {
			values[first], last = f.join(values[first:last+1]), first
			continue
		}
		result, ok := f.binaryMetamethod(at, "__concat", values[last-1], values[last])
		if !ok {
			culprit := last - 1
			if lua.LVCanConvToString(values[culprit]) {
				culprit = last
			}
			f.failOperand(at, culprit, "concatenate", values[culprit])
		}
		values[last-1], last = result, last-1
	}
	return values[0]
}

// longTextMin is the minimum length at which join optimizes for repeated appends.
const longTextMin = 1024

// join concatenates strings and numbers. It appends in place to its last long result; otherwise a loop of s = s .. item would
// quickly reach the allocation limit.
func (m *machine) join(values []value) value {
	texts, length := make([]string, 0, 8), 0
	for _, v := range values {
		text, _ := m.text(v)
		if texts, length = append(texts, text), length+len(text); length > bytesMax {
			m.abort(errBytes)
		}
	}
	if length < longTextMin {
		m.spendText(length)
		return lua.LString(strings.Join(texts, ""))
	}
	m.Spend(len(texts[0])/compareBytes, stringBytes)
	if m.longText == nil || m.longText.String() != texts[0] {
		m.longText, m.longTextCap = new(strings.Builder), 0
	} else {
		texts = texts[1:]
	}
	if length > m.longTextCap {
		m.longTextCap = length + min(m.longTextCap, bytesMax/16)
		m.spendText(m.longTextCap)
		before := m.longText.String()
		m.longText = new(strings.Builder)
		m.longText.Grow(m.longTextCap)
		m.longText.WriteString(before)
	}
	for _, text := range texts {
		m.longText.WriteString(text)
	}
	return lua.LString(m.longText.String())
}
