// Package python starts Patroni's Python so that the host cannot change which modules it loads: variables and a user's site directory
// never count, and /usr/local only for a Patroni from pip. assets/launcher/pgha_imports.py has the rule.
package python

import "pgha/assets"

// LauncherFlags precede the launcher's path. The launcher selects the module path itself, and imports from its own directory.
const LauncherFlags = "-EsS"

// Args returns the interpreter's arguments that run statements with the launcher's module path. The statements may use the names
// of pgha_imports.
func Args(statements string) []string {
	source, _ := assets.PatroniModules.ReadFile("launcher/pgha_imports.py") // embedded files are always readable
	return []string{"-ISB", "-c", string(source) + "\nselect_path()\n" + statements}
}
