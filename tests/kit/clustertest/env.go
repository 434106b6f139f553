package clustertest

import (
	"os"
	"strconv"
	"testing"
)

// EnvInt returns the number in an environment variable, or fallback if that is not set.
func EnvInt(t *testing.T, variable string, fallback, minimum int) int {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return fallback
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < minimum {
		t.Fatalf("%s=%q: use an integer of at least %d", variable, text, minimum)
	}
	return n
}
