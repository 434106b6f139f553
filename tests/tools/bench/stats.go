package main

import (
	"fmt"
	"slices"
)

// sample is a sorted list of measurements.
type sample []float64

func newSample[T ~float64 | ~int](values []T) sample {
	var s sample
	for _, v := range values {
		s = append(s, float64(v))
	}
	slices.Sort(s)
	return s
}

func (s sample) median() float64 {
	if len(s) == 0 {
		return 0
	}
	return (s[(len(s)-1)/2] + s[len(s)/2]) / 2
}

func (s sample) max() float64 {
	if len(s) == 0 {
		return 0
	}
	return s[len(s)-1]
}

// summary formats the median, with the range in parentheses.
func (s sample) summary(unit string, format func(float64) string) string {
	switch len(s) {
	case 0:
		return "–"
	case 1:
		return format(s[0]) + unit
	}
	return fmt.Sprintf("%s%s (%s–%s)", format(s.median()), unit, format(s[0]), format(s.max()))
}

// formatSeconds formats milliseconds as seconds.
func formatSeconds(ms float64) string { return fmt.Sprintf("%.2f", ms/1000) }

// formatShort formats three significant digits, or all integer digits.
func formatShort(v float64) string {
	switch {
	case v >= 100:
		return formatInt(v)
	case v >= 10:
		return fmt.Sprintf("%.1f", v)
	}
	return fmt.Sprintf("%.2f", v)
}

func formatInt(v float64) string { return fmt.Sprintf("%.0f", v) }
