package postgres

import "regexp"

// englishLocaleRE matches the locales for which PostgreSQL has no translation. The empty one means the server's environment.
var englishLocaleRE = regexp.MustCompile(`(?i)^(|C|POSIX|en)([_.@-].*)?$`)

// LogLanguageProblem says what pgha misses with a value of lc_messages, or returns "".
func LogLanguageProblem(locale string) string {
	if englishLocaleRE.MatchString(locale) {
		return ""
	}
	return "lc_messages is " + locale + ", but pgha reads PostgreSQL's log only in English, " +
		"so it misses crashes, errors of the pooler and audit records"
}
