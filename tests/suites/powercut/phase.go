package powercut

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// DataDir matches the data directory of any PostgreSQL version. Patterns are relative to lab.Host.Dir of the victim.
const DataDir = "lib/postgres/*/data"

// Phase is a step of an operation. Its start is observed from outside, so pgha needs no hooks for these tests.
type Phase struct {
	Name    string
	reached func(*Trial) bool
}

// Prints is the phase that starts when the command prints text.
func Prints(name, text string) Phase {
	return Phase{name, func(tr *Trial) bool { return strings.Contains(tr.output(), text) }}
}

// Writes is the phase that starts when a matching file is created, changed or renamed.
func Writes(name, pattern string) Phase {
	return Phase{name, func(tr *Trial) bool {
		return slices.ContainsFunc(tr.glob(pattern), func(path string) bool {
			var stat unix.Stat_t
			return unix.Lstat(path, &stat) == nil && time.Unix(stat.Ctim.Unix()).After(tr.started)
		})
	}}
}

// Stores is the phase during which a matching file starts with text.
func Stores(name, pattern, text string) Phase {
	return Phase{name, func(tr *Trial) bool { return strings.HasPrefix(tr.read(pattern), text) }}
}

func (tr *Trial) glob(pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(tr.Host(tr.victim).Dir(), pattern)) // an invalid pattern shows as a missed cut
	return paths
}

// read returns the content of the first matching file, or "".
func (tr *Trial) read(pattern string) string {
	for _, path := range tr.glob(pattern) {
		if text, err := os.ReadFile(path); err == nil {
			return strings.TrimSpace(string(text))
		}
	}
	return ""
}
