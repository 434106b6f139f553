package wal

import (
	"fmt"
	"strconv"
	"strings"
)

// FormatLSN prints a position as PostgreSQL does, such as 0/3000050.
func FormatLSN(lsn uint64) string { return fmt.Sprintf("%X/%X", lsn>>32, uint32(lsn)) }

// ParseLSN parses a position such as 0/3000050. Like PostgreSQL's type pg_lsn, it accepts lower case and leading zeros, but no text
// before or after the position.
func ParseLSN(text string) (uint64, error) {
	highText, lowText, _ := strings.Cut(text, "/")
	high, highErr := strconv.ParseUint(highText, 16, 32)
	low, lowErr := strconv.ParseUint(lowText, 16, 32)
	if highErr != nil || lowErr != nil {
		return 0, fmt.Errorf("%q is not a WAL position", text)
	}
	return high<<32 | low, nil
}
