package config

import (
	"fmt"
	"strconv"
	"strings"
)

// ParseBytes reads a size such as "512MB", "4GB" or "1048576" into bytes;
// units are powers of 1024.
func ParseBytes(s string) (uint64, error) {
	for i, unit := range []string{"KB", "MB", "GB", "TB"} {
		if num, ok := strings.CutSuffix(s, unit); ok {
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
