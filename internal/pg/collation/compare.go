package collation

import (
	"slices"
	"strings"
)

// Change is the effect of a library version change on sort order.
type Change string

// The results of Compare.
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

// changedLocales lists the locales whose sort order differs between two glibc releases. All other locales sorted identically in a
// comparison of all characters, composed words and random strings.
var changedLocales = map[[2]string][]string{
	{"2.36", "2.41"}: {"cv_RU", "lv_LV", "th_TH", "thai"}, // Debian 12 and 13
}

// Compare reports whether versions a and b of a library sort a locale differently.
func Compare(library, locale, a, b string) Change {
	locales, known := changedLocales[[2]string{min(a, b), max(a, b)}]
	end := strings.IndexAny(locale+".", ".@") // lv_LV.utf8, lv_LV@euro
	switch {
	case library != Glibc || !known:
		return Unknown
	case slices.Contains(locales, locale[:end]):
		return Changed
	}
	return Same
}
