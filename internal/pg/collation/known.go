package collation

import (
	"slices"
	"strings"
)

// Change is what another version of a library does to the order of text.
type Change string

// What is known of two versions.
const (
	Same    Change = "same"
	Changed Change = "changed"
	Unknown Change = "unknown"
)

// The libraries that sort text for PostgreSQL.
const (
	Glibc = "glibc"
	ICU   = "ICU"
)

// resorted are the locales whose order differs between two releases of glibc. All
// others were compared and sort alike: all characters, composed words and random
// strings.
var resorted = map[[2]string][]string{
	{"2.36", "2.41"}: {"cv_RU", "lv_LV", "th_TH", "thai"}, // Debian 12 and 13
}

// Compare says whether text in a locale is sorted otherwise by another version.
func Compare(library, locale, a, b string) Change {
	locales, known := resorted[[2]string{min(a, b), max(a, b)}]
	end := strings.IndexAny(locale+".", ".@") // lv_LV.utf8, lv_LV@euro
	switch {
	case library != Glibc || !known:
		return Unknown
	case slices.Contains(locales, locale[:end]):
		return Changed
	}
	return Same
}
