package main

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"time"
)

// timeUnit matches a unit such as ns/op, p99-us or cpu-us/op. Its groups are the quantity, the scale and the operation.
var timeUnit = regexp.MustCompile(`^(?:(.+)-)?(ns|us|ms)(?:/(.+))?$`)

var (
	percentile = regexp.MustCompile(`^p[\d.]+$`)
	timeScales = map[string]time.Duration{"ns": time.Nanosecond, "us": time.Microsecond, "ms": time.Millisecond}
)

// readable formats a figure for a headline: "56,500 commits/s", "p99 36 ms", "CPU 410 µs" or "5.05 µs per edit".
// It drops any other quantity, such as "all" in all-ms, because the headline's label describes that quantity.
func readable(v float64, unit string) string {
	parts := timeUnit.FindStringSubmatch(unit)
	if parts == nil {
		return withCommas(v) + " " + unit
	}
	quantity, scale, operation := parts[1], parts[2], parts[3]
	text := duration(v * float64(timeScales[scale]))
	if operation != "" && operation != "op" {
		text += " per " + operation
	}
	switch {
	case quantity == "cpu":
		return "CPU " + text
	case percentile.MatchString(quantity):
		return quantity + " " + text
	}
	return text
}

// tableUnit returns the name of a unit in a table, and the format of its figures. Each time carries its own scale,
// so the name has none: p99-us becomes "p99", and ns/op becomes "time/op".
func tableUnit(unit string) (name string, format func(float64) string) {
	parts := timeUnit.FindStringSubmatch(unit)
	if parts == nil {
		return unit, number
	}
	quantity, scale, operation := parts[1], parts[2], parts[3]
	name = cmp.Or(quantity, "time")
	if operation != "" {
		name += "/" + operation
	}
	return name, func(v float64) string { return duration(v * float64(timeScales[scale])) }
}

// duration returns three significant digits, in the largest unit up to seconds that keeps the figure at 1 or more.
func duration(nanoseconds float64) string {
	v, unit := scaled(nanoseconds, "ns", "µs", "ms", "s")
	return withCommas(v) + " " + unit
}

// scaled moves to the next unit, which is 1,000 times larger, while v would round to four digits.
func scaled(v float64, units ...string) (float64, string) {
	for v >= 999.5 && len(units) > 1 {
		v, units = v/1000, units[1:]
	}
	return v, units[0]
}

// withCommas returns three significant digits, with commas between the thousands and without an exponent.
func withCommas(v float64) string {
	rounded, _ := strconv.ParseFloat(fmt.Sprintf("%.3g", v), 64) // Sprintf prints a valid number
	text := strconv.FormatFloat(rounded, 'f', -1, 64)
	if rounded < 1000 {
		return text
	}
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// number returns three significant digits.
func number(v float64) string {
	v, suffix := scaled(v, "", "k", "M", "G")
	return fmt.Sprintf("%.3g%s", v, suffix)
}

// factor formats a ratio. It keeps more decimals near 1, where they decide the winner.
func factor(v float64) string {
	switch {
	case v >= 10:
		return fmt.Sprintf("%.0f", v)
	case v >= 2:
		return fmt.Sprintf("%.1f", v)
	case v >= 0.995 && v < 1:
		return fmt.Sprintf("%.3f", v)
	case v >= 0.1:
		return fmt.Sprintf("%.2f", v)
	}
	return fmt.Sprintf("%.2g", v)
}
