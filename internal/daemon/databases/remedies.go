package databases

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/remedy"
)

// This file builds the Debian commands that install a missing dependency.

// libraryName returns a library's name without directory and suffix.
func libraryName(file string) string { return strings.TrimSuffix(filepath.Base(file), ".so") }

// libraryRemedy returns instructions for installing a PostgreSQL library. packages maps library names to their OS packages on other nodes.
func libraryRemedy(file string, packages map[string]string) string {
	name := libraryName(file)
	if p := packages[name]; p != "" {
		return "apt install " + p
	}
	return fmt.Sprintf("install its package here; to find that, run on a node that has the library: dpkg -S %s",
		remedy.Quote(name+".so"))
}

var (
	// localePattern captures language, character set and variant, as in ca_ES.utf8@valencia.
	localePattern = regexp.MustCompile(`^([A-Za-z]+(?:_[A-Za-z]+)?)(?:\.([A-Za-z0-9_-]+))?(@[A-Za-z0-9]+)?$`)
	isoCharset    = regexp.MustCompile(`^iso8859(\d+)$`)
)

// localeRemedy returns instructions for generating a locale.
func localeRemedy(name string) string {
	return cmp.Or(localeCommand(name), fmt.Sprintf("choose the locale %q in: apt install locales; dpkg-reconfigure locales", name))
}

// localeCommand returns the commands that generate a locale, or "" for an unusual name. Debian's locale-gen takes no names: it builds
// the locales in /etc/locale.gen and deletes all others.
func localeCommand(name string) string {
	m := localePattern.FindStringSubmatch(name)
	if m == nil {
		return ""
	}
	if m[2] == "" { // the default character set depends on the language
		return fmt.Sprintf("apt install locales; grep '^%s ' /usr/share/i18n/SUPPORTED >>/etc/locale.gen; locale-gen", name)
	}
	charset := strings.ToLower(strings.NewReplacer("-", "", "_", "").Replace(m[2]))
	if iso := isoCharset.FindStringSubmatch(charset); iso != nil {
		charset = "ISO-8859-" + iso[1]
	} else if charset == "utf8" {
		charset = "UTF-8"
	} else {
		return ""
	}
	return fmt.Sprintf("apt install locales; echo '%s.%s%s %s' >>/etc/locale.gen; locale-gen", m[1], charset, m[3], charset)
}

// preloadRemedy is [libraryRemedy] for a library that each session loads. If no other node is known to have it, its name may be mistyped.
func preloadRemedy(file string, databases []string, packages map[string]string) string {
	install := libraryRemedy(file, packages)
	if packages[libraryName(file)] != "" {
		return install
	}
	install += "; if no node has it, remove it from session_preload_libraries or local_preload_libraries"
	if len(databases) != 1 || databases[0] == "template1" {
		return install
	}
	reset := "ALTER DATABASE " + pgx.Identifier{databases[0]}.Sanitize() + " RESET session_preload_libraries"
	return install + "; to undo an ALTER DATABASE: pgha psql -d template1 -c " + remedy.Quote(reset)
}
