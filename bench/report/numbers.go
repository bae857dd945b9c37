package report

import (
	"math"
	"strconv"
)

// Count formats a number with a noun, such as "1 client" or "4,096 clients".
func Count(number int, noun string) string {
	if number != 1 {
		noun += "s"
	}
	return commas(strconv.Itoa(number)) + " " + noun
}

// Bytes formats a size with a binary unit, such as "8 KiB" or "1.5 GiB".
func Bytes(size int64) string {
	value, units := float64(size), []string{"B", "KiB", "MiB", "GiB", "TiB"}
	for ; value >= 1024 && len(units) > 1; units = units[1:] {
		value /= 1024
	}
	decimals := 0
	if value < 10 && value != math.Trunc(value) {
		decimals = 1
	}
	return strconv.FormatFloat(value, 'f', decimals, 64) + " " + units[0]
}

// figure formats a metric of any magnitude.
func figure(value float64) string {
	if value < 100 {
		return digits(value)
	}
	return thousands(value)
}

// thousands formats a number with three significant digits and commas.
func thousands(value float64) string {
	if value >= 1000 {
		unit := math.Pow(10, math.Floor(math.Log10(value))-2)
		value = math.Round(value/unit) * unit
	}
	return commas(strconv.FormatFloat(value, 'f', 0, 64))
}

func commas(digits string) string {
	for at := len(digits) - 3; at > 0; at -= 3 {
		digits = digits[:at] + "," + digits[at:]
	}
	return digits
}

// digits formats a latency with two significant digits, but never rounds the integer part.
func digits(ms float64) string {
	decimals := 0
	for limit := 10.0; ms < limit && decimals < 3; limit /= 10 {
		decimals++
	}
	return strconv.FormatFloat(ms, 'f', decimals, 64)
}
