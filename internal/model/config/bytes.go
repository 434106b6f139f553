package config

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

var sizeUnits = []string{"KB", "MB", "GB", "TB"}

// sizePattern matches a whole number, its decimals, spaces and the first letter of a unit. Three decimals could be thousands.
var sizePattern = regexp.MustCompile(`^(\d{1,12})(\.\d{1,2})?( *)([KMGTkmgt])[Ii]?[Bb]?$`)

// CanonicalSize returns a size such as "1G", "512mb" or "1.5GiB" in the form that every version reads, and any other text unchanged.
func CanonicalSize(s string) string {
	m := sizePattern.FindStringSubmatch(s)
	if m == nil {
		return s
	}
	whole, decimals, space := m[1], m[2], m[3]
	unit := strings.ToUpper(m[4]) + "B"
	if decimals == "" {
		return whole + space + unit
	}
	if unit == sizeUnits[0] {
		return s
	}
	number, _ := strconv.ParseFloat(whole+decimals, 64) // the pattern admits only numbers
	return fmt.Sprintf("%d%s", uint64(number*1024), sizeUnits[slices.Index(sizeUnits, unit)-1])
}

// sizeParameterPattern matches the names of PostgreSQL's sizes. A name with a dot may hold any text, and a time such as 5m is no size.
var sizeParameterPattern = regexp.MustCompile(`(?i)^\w+_(mem|memory|buffers|size|size_limit|file_limit|stack_depth|flush_after)$`)

// canonicalParameter returns the value of a parameter with the unit of a size spelled as PostgreSQL demands.
func canonicalParameter(name, value string) string {
	m := sizePattern.FindStringSubmatch(value)
	if m == nil || !sizeParameterPattern.MatchString(name) {
		return value
	}
	return m[1] + m[2] + m[3] + strings.Replace(strings.ToUpper(m[4]), "K", "k", 1) + "B"
}

// ParseBytes reads a size such as "512MB", "4G" or "1048576" into bytes; units are powers of 1024.
func ParseBytes(s string) (uint64, error) {
	for i, unit := range sizeUnits {
		if num, ok := strings.CutSuffix(CanonicalSize(s), unit); ok {
			n, err := strconv.ParseUint(strings.TrimSpace(num), 10, 64-10*(i+1))
			if err != nil {
				return 0, fmt.Errorf("%q is not a size: use a value such as 512MB or 4GB", s)
			}
			return n << (10 * (i + 1)), nil
		}
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("%q is not a size: use a value such as 512MB or 4GB", s)
	}
	return n, nil
}

// FormatBytes formats a size with a binary unit, such as 0 B, 12.5 MB or 1.0 GB.
func FormatBytes(n uint64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	f, i := float64(n), -1
	for f >= 1024 && i < 4 {
		f /= 1024
		i++
	}
	return fmt.Sprintf("%.1f %cB", f, "KMGTP"[i])
}
