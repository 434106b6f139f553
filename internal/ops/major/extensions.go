package major

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"pgha/internal/pg/patroni"
)

// extensionSettings returns the settings of extensions as a configuration file. CREATE EXTENSION may depend
// on them: pg_cron refuses every database except cron.database_name.
func extensionSettings(settings map[string]string) string {
	var conf strings.Builder
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if strings.Contains(name, ".") {
			conf.WriteString(strings.TrimSpace(patroni.ConfLine(patroni.Parameter{Name: name, Value: settings[name]})) + "\n")
		}
	}
	return conf.String()
}

var cronSchemaRE = regexp.MustCompile(`(?m)^(CREATE EXTENSION IF NOT EXISTS pg_cron) WITH SCHEMA .+;$`)

// withoutCronSchema lets pg_cron choose its schema in a dump. Version 1.4 accepted any schema, and newer versions
// require pg_catalog. Only the rehearsal is affected, because pg_upgrade does not run CREATE EXTENSION.
func withoutCronSchema(dump []byte) []byte {
	return cronSchemaRE.ReplaceAll(dump, []byte("$1;"))
}

// plainLibraries rewrites shared_preload_libraries for pg_ctl and pg_upgrade, whose shell would expand $libdir.
// A new server searches that directory by default.
func plainLibraries(preload string) string {
	return strings.NewReplacer(" ", "", "$libdir/", "").Replace(strings.TrimSpace(preload))
}
