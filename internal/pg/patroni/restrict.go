package patroni

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// Any voter can write Patroni's config key. The launcher's module pgha_restrict therefore passes on only what these patterns allow. They
// reach it through the node's file, and must mean the same in Go and Python.
var (
	// tunableName matches parameters that name no command, path or library, and grant no access.
	tunableName = regexp.MustCompile(`(?i)^(autovacuum|jit|shared_buffers|` +
		`(autovacuum|bgwriter|checkpoint|enable|geqo|max|min|tcp|track|vacuum|wal)_\w+|` +
		`log_(duration|disconnections|temp_files|min_duration_\w+|autovacuum_min_duration)|` +
		`\w+_(concurrency|cost|limit|mem|size|statistics_target|timeout))$`)
	plainValue = regexp.MustCompile(`^[\w. +-]*$`)
	// harmlessOption matches the other entries of the section "postgresql" that pass.
	harmlessOption = regexp.MustCompile(`^(use_pg_rewind|use_slots|remove_data_directory_on_rewind_failure|pg_ctl_timeout|` + strictKey + `)$`)
)

var parameterName = regexp.MustCompile(`^\w+(\.\w+)*$`)

// restrictions returns the section of the node's file that pgha_restrict and pgha_reload read.
func (c Config) restrictions() map[string]any {
	servers, apis := map[string]any{}, map[string]any{}
	for _, m := range c.Members {
		if addr, ok := c.StatedAddresses[m.Name]; ok {
			servers[m.Name] = "postgres://" + hostPort(addr, m.Postgres) + "/postgres"
			apis[m.Name] = "https://" + hostPort(addr, m.Patroni) + "/patroni"
		}
	}
	return map[string]any{
		"enforced": c.Restricted, "servers": servers, "apis": apis, "shared": c.expectedShared(),
		"parameters": tunableName.String(), "values": plainValue.String(), "options": harmlessOption.String(),
	}
}

func isTunable(name string, value any) bool {
	return tunableName.MatchString(name) && plainValue.MatchString(formatValue(value))
}

// untunableParameters returns the parameters of the config key that only an unrestricted Patroni applies.
func untunableParameters(config map[string]any, c Config) map[string]string {
	out := map[string]string{}
	for name, value := range currentParameters(config) {
		// Patroni always sets hot_standby itself.
		if value != nil && !isTunable(name, value) && name != "hot_standby" {
			out[strings.ToLower(name)] = formatValue(value)
		}
	}
	if len(out) == 0 {
		return out
	}
	c.NodePostgres = nil // all nodes must come to the same result
	for name := range c.localParameters() {
		delete(out, strings.ToLower(name))
	}
	return out
}

// ParametersToImport returns the parameters that must become settings of pgha to stay in effect once Patroni is restricted.
func ParametersToImport(config map[string]any, c Config) map[string]string {
	out := untunableParameters(config, c)
	maps.DeleteFunc(out, func(name, value string) bool {
		isParameter := parameterName.MatchString(name) && !strings.HasPrefix(name, "include")
		return !isParameter || IsShared(name) || CheckParameter(name, value) != nil
	})
	return out
}

// IgnoredEntries lists the entries of the config key that have no effect because Patroni is restricted, as patronictl names them.
func IgnoredEntries(config map[string]any, c Config) (paths []string) {
	if !c.Restricted {
		return nil
	}
	for name := range untunableParameters(config, c) {
		paths = append(paths, "postgresql.parameters."+name)
	}
	section, _ := config["postgresql"].(map[string]any)
	for name := range section {
		if name != "parameters" && !harmlessOption.MatchString(name) && !slices.Contains(overrideKeys, name) {
			paths = append(paths, "postgresql."+name)
		}
	}
	if config["standby_cluster"] != nil {
		paths = append(paths, "standby_cluster")
	}
	slices.Sort(paths)
	return paths
}
