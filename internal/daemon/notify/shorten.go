package notify

import "regexp"

const omission = "[...]"

// clauseEndPattern captures the punctuation that ends a clause, and skips quoted text, which is the only place where a command has
// such punctuation. A semicolon ends no clause, because it joins commands. An apostrophe follows a letter.
var clauseEndPattern = regexp.MustCompile(`\B(?:'[^'\n]*'|"[^"\n]*"|\\.)+|([:,.] |\n)`)

// shorten omits whole clauses from the end. Any text may contain a command, and a part of one can do harm, such as SQL without WHERE.
func shorten(s string, limit int) string {
	if len(s) <= limit {
		return s
	}
	end := 0
	for _, match := range clauseEndPattern.FindAllStringSubmatchIndex(s, -1) {
		if clauseEnd := match[3]; clauseEnd+len(omission) <= limit {
			end = max(end, clauseEnd)
		}
	}
	return s[:end] + omission
}

// fitRemedy returns all of a remedy or none of it, because its steps and warnings belong together.
func fitRemedy(remedy string) string {
	if len(remedy) > maxLine {
		return "read the remedy, which is too long for this message: pgha status"
	}
	return remedy
}
