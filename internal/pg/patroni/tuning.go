package patroni

import (
	"fmt"
	"maps"
	"strings"
)

// tuning holds performance defaults that a reload applies, so existing clusters get them without a restart.
var tuning = map[string]string{
	"effective_io_concurrency":   "200",
	"maintenance_io_concurrency": "100",
	"recovery_init_sync_method":  "syncfs",
	"wal_compression":            "lz4",
}

// TuningFacts decides which performance defaults a node gets.
type TuningFacts struct {
	PGMajor  int
	LZ4      bool           // PostgreSQL was built with LZ4
	Kernel   string         // as printed by uname -r
	BaseConf string         // the text of postgresql.base.conf
	Dynamic  map[string]any // the value of Patroni's config key
}

// Defaults returns the value for [Config.Tuning]. It omits the parameters that the operator has set in postgresql.base.conf or with
// patronictl, because the node's file would override both.
func (f TuningFacts) Defaults() map[string]string {
	out := maps.Clone(tuning)
	if f.PGMajor < 15 || !f.LZ4 {
		delete(out, "wal_compression")
	}
	// Before Linux 5.8, syncfs does not report write errors.
	var major, minor int
	if _, err := fmt.Sscanf(f.Kernel, "%d.%d", &major, &minor); err != nil || major < 5 || major == 5 && minor < 8 {
		delete(out, "recovery_init_sync_method")
	}
	for name := range currentParameters(f.Dynamic) {
		delete(out, strings.ToLower(name))
	}
	for line := range strings.Lines(f.BaseConf) {
		line = strings.TrimSpace(line)
		if end := strings.IndexAny(line, "= \t'"); end > 0 {
			delete(out, strings.ToLower(line[:end]))
		}
	}
	return out
}

// IsTuningDefault reports whether value is pgha's performance default for the parameter.
func IsTuningDefault(name, value string) bool { return value != "" && tuning[name] == value }
