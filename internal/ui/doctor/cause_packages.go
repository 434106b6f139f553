package doctor

import (
	"crypto/md5"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

const dpkgDir = "/var/lib/dpkg"

// These patterns find the files that an error message names.
var (
	namedPath    = regexp.MustCompile(`(?:^|[\s"'(=])(?:/usr)?(/(?:lib|s?bin|share)/[\w./+-]*\w)`)
	namedLibrary = regexp.MustCompile(`\blib[\w.+-]+\.so(?:\.\d+)*`)
	namedPlugin  = regexp.MustCompile(`"\$libdir/(\w+)"`)
	namedModule  = regexp.MustCompile(`(?:No module named|AttributeError: module) '([\w.]+)'`)
	namedZone    = regexp.MustCompile(`"(?:log_timezone|timezone_abbreviations)": "([\w/+-]+)"`)
)

// namedFiles returns the possible ends of the paths that text names, by their last element.
func namedFiles(text string) map[string][]string {
	ends := map[string][]string{}
	add := func(end string) { ends[filepath.Base(end)] = append(ends[filepath.Base(end)], end) }
	for _, m := range namedPath.FindAllStringSubmatch(text, -1) {
		add(filepath.Clean(m[1])) // dpkg may list it with or without /usr
	}
	for _, name := range namedLibrary.FindAllString(text, -1) {
		add("/" + name)
	}
	for _, m := range namedPlugin.FindAllStringSubmatch(text, -1) {
		add("/lib/" + m[1] + ".so")
	}
	for _, m := range namedModule.FindAllStringSubmatch(text, -1) {
		module := "/" + strings.ReplaceAll(m[1], ".", "/")
		add(module + ".py")
		add(module + "/__init__.py")
	}
	for _, m := range namedZone.FindAllStringSubmatch(text, -1) {
		add("/zoneinfo/" + m[1])
		add("/timezonesets/" + m[1])
	}
	return ends
}

// findNamedDamage returns the first package below root of which text names a damaged file, and the damage. Both come from dpkg's
// records and the disk, never from text. The contents of libraries, Python packages and the given programs are checked too.
func findNamedDamage(root, text string, programs ...string) (name, fault string) {
	ends := namedFiles(text)
	if len(ends) == 0 {
		return "", ""
	}
	diversions, _ := os.ReadFile(filepath.Join(root, dpkgDir, "diversions")) // a host may have none
	lists, _ := filepath.Glob(filepath.Join(root, dpkgDir, "info/*.list"))   // empty without dpkg
	for _, list := range lists {
		paths, _ := os.ReadFile(list) // dpkg may be replacing it
		for path := range strings.SplitSeq(string(paths), "\n") {
			if !isNamed(ends, path) || strings.Contains("\n"+string(diversions), "\n"+path+"\n") {
				continue
			}
			record := strings.TrimSuffix(list, ".list")
			fault = describeLost(root, path)
			isLoaded := strings.Contains(filepath.Base(path), ".so") || filepath.Base(path) == "__init__.py"
			if fault == "" && (isLoaded || slices.Contains(programs, path)) {
				fault = describeChanged(root, path, record+".md5sums")
			}
			if fault != "" {
				name, _, _ = strings.Cut(filepath.Base(record), ":") // the architecture follows
				return name, fault
			}
		}
	}
	return "", ""
}

func isNamed(ends map[string][]string, path string) bool {
	module, _, isCompiled := strings.Cut(path, ".cpython-")
	if isCompiled && strings.HasSuffix(path, ".so") && isNamed(ends, module+".py") {
		return true
	}
	return slices.ContainsFunc(ends[filepath.Base(path)], func(end string) bool { return strings.HasSuffix(path, end) })
}

// describeLost says that a package's file is missing or that only root can read it, or returns "".
func describeLost(root, path string) string {
	st, err := os.Stat(filepath.Join(root, path))
	if errors.Is(err, fs.ErrNotExist) {
		return path + " is missing"
	}
	if err != nil || st.IsDir() { // dpkg does not reset the mode of a directory
		return ""
	}
	owner, ok := st.Sys().(*syscall.Stat_t)
	if ok && st.Mode()&0o004 == 0 && (owner.Gid == 0 || st.Mode()&0o040 == 0) {
		return path + " is not readable"
	}
	return ""
}

// describeChanged says that a file, or the target of a link, differs from its entry in dpkg's file of checksums, or returns "".
func describeChanged(root, path, checksums string) string {
	target, err := filepath.EvalSymlinks(filepath.Join(root, path))
	if err != nil {
		return ""
	}
	file, err := os.Open(target)
	if err != nil {
		return ""
	}
	defer func() { _ = file.Close() }()
	sum := md5.New()
	if _, err := io.Copy(sum, file); err != nil {
		return ""
	}
	entries, _ := os.ReadFile(checksums) // some packages have none
	if !strings.Contains(string(entries), "/"+filepath.Base(target)+"\n") ||
		strings.Contains(string(entries), fmt.Sprintf("%x ", sum.Sum(nil))) {
		return ""
	}
	return path + " differs from the package's file"
}
