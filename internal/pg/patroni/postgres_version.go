package patroni

import (
	"fmt"
	"strconv"
)

// ParsePostgresVersion parses an operator's choice of a PostgreSQL major version.
func ParsePostgresVersion(text string) (int, error) {
	major, err := strconv.Atoi(text)
	if err != nil || CheckPostgresVersion(major) != nil {
		return 0, fmt.Errorf("%.20q is not a supported major version of PostgreSQL: give a whole number from %d to %d",
			text, oldestPostgres, newestPostgres)
	}
	return major, nil
}
