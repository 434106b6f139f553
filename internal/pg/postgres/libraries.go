package postgres

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// pluginsPrefix is the path prefix of the libraries that any user may load.
const pluginsPrefix = "$libdir/plugins/"

// parsePreloads returns the libraries listed in a preload parameter.
func parsePreloads(parameter, value string) (files []string) {
	for file := range strings.SplitSeq(value, ",") {
		file = strings.Trim(strings.TrimSpace(file), `"`)
		if file == "" {
			continue
		}
		if parameter == "local_preload_libraries" && !strings.Contains(file, "/") {
			file = pluginsPrefix + file
		}
		files = append(files, file)
	}
	return files
}

// CheckPreload returns the error that each new session would get for a missing or forbidden library in a preload parameter. It
// searches like a server with this $libdir and dynamic_library_path, but loads nothing.
func CheckPreload(parameter, value, libdir, path string, major int) error {
	for _, file := range parsePreloads(parameter, value) {
		name, local := strings.CutPrefix(file, pluginsPrefix)
		if parameter == "local_preload_libraries" && (!local || strings.Contains(name, "/")) {
			return fmt.Errorf("access to library %q is not allowed", file)
		}
		if !slices.ContainsFunc(libraryPaths(file, libdir, path, major), func(path string) bool {
			info, err := os.Stat(path)
			return err == nil && !info.IsDir()
		}) {
			return fmt.Errorf("could not access file %q: No such file or directory", file)
		}
	}
	return nil
}

// libraryPaths returns the paths at which PostgreSQL searches for a library.
func libraryPaths(file, libdir, path string, major int) (out []string) {
	if rest, ok := strings.CutPrefix(file, "$libdir/"); ok && major >= 18 && !strings.Contains(rest, "/") {
		file = rest
	}
	found := []string{strings.Replace(file, "$libdir", libdir, 1)}
	if !strings.Contains(file, "/") {
		found = nil
		for _, dir := range strings.Split(path, ":") {
			if dir != "" {
				found = append(found, strings.Replace(dir, "$libdir", libdir, 1)+"/"+file)
			}
		}
	}
	for _, f := range found {
		out = append(out, f, f+".so")
	}
	return out
}
