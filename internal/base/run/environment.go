package run

import (
	"cmp"
	"os"
	"slices"
	"strings"
)

var (
	// libraryPrefixes start the variables that pgx and etcd read in this process. pgx has no option to ignore them.
	libraryPrefixes = []string{"PG", "ETCD_"}
	// programPrefixes start the variables that change the language or the settings of a child. Debian 12's gettext obeys LANGUAGE even
	// with LC_ALL=C.UTF-8.
	programPrefixes = append([]string{"LANG=", "LANGUAGE=", "LC_", "PYTHON", "PATRONI_"}, libraryPrefixes...)
)

// hidden has the variables that HideLibraryVariables has removed.
var hidden = map[string]string{}

// HideLibraryVariables removes the variables of PostgreSQL, pgBackRest and etcd from this process, so that they affect no session.
// Call it before any goroutine starts.
func HideLibraryVariables() {
	for _, variable := range os.Environ() {
		if name, value, _ := strings.Cut(variable, "="); isForeign(variable, libraryPrefixes) {
			hidden[name] = value
			_ = os.Unsetenv(name) // fails only for an invalid name
		}
	}
}

// UserVariable returns a variable as the user has set it, even if [HideLibraryVariables] has removed it.
func UserVariable(name string) string { return cmp.Or(hidden[name], os.Getenv(name)) }

// childEnvironment keeps the remaining variables, because apt and others need those of proxies and of the administrator's own tools.
func childEnvironment() []string {
	kept := slices.DeleteFunc(os.Environ(), func(variable string) bool { return isForeign(variable, programPrefixes) })
	return append(kept, "LANG=C.UTF-8", "LC_ALL=C.UTF-8")
}

// isForeign reports whether NAME=VALUE starts with one of the prefixes and is not pgha's own.
func isForeign(variable string, prefixes []string) bool {
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(variable, prefix) }
	return slices.ContainsFunc(prefixes, hasPrefix) && !hasPrefix("PGHA")
}
