package databases

import (
	"os"
	"path/filepath"
	"strings"

	"pgha/internal/pg/postgres"
)

// extensionKeyPrefix distinguishes extensions from libraries in the package map.
const extensionKeyPrefix = "extension "

// findPackages looks up the OS package of each library and extension in dpkg's file lists, for the nodes that are missing it.
// Known entries are skipped.
func findPackages(used []postgres.Dependency, packages map[string]string) {
	wanted := map[string]string{} // by path suffix
	for _, dep := range used {
		name, file := libraryName(dep.Name), "/lib/"+libraryName(dep.Name)+".so"
		switch dep.Kind {
		case postgres.DependencyLibrary, postgres.DependencySessionPreload, postgres.DependencySharedPreload:
		case postgres.DependencyExtension:
			name, file = extensionKeyPrefix+dep.Name, "/extension/"+dep.Name+".control"
		default:
			continue
		}
		if _, known := packages[name]; !known && !dep.Missing {
			wanted[file], packages[name] = name, ""
		}
	}
	if len(wanted) == 0 {
		return
	}
	lists, _ := filepath.Glob("/var/lib/dpkg/info/*.list") // empty without dpkg
	for _, list := range lists {
		data, err := os.ReadFile(list)
		if err != nil || !strings.Contains(string(data), "/postgresql/") {
			continue
		}
		for line := range strings.Lines(string(data)) {
			line = strings.TrimSpace(line)
			for file, name := range wanted {
				if strings.HasSuffix(line, file) && strings.Contains(line, "/postgresql/") {
					packages[name], _, _ = strings.Cut(strings.TrimSuffix(filepath.Base(list), ".list"), ":")
				}
			}
		}
	}
}

// peerPackages returns the package names that the other nodes have reported.
func (m *Manager) peerPackages() map[string]string {
	out := map[string]string{}
	for _, r := range m.n.Peers.RecentReports() {
		for name, p := range r.Packages {
			if p != "" {
				out[name] = p
			}
		}
	}
	return out
}
