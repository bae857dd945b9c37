package value

// AppendListHead appends the start of a slice of count elements. Their encodings by [Type.Append] must follow.
func AppendListHead(dst []byte, count int) []byte { return appendHead(dst, majorArray, uint64(count)) }
