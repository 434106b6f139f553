package postgres

import (
	"regexp"
	"strings"
)

// ParseSingleUserError extracts the errors from the output of PostgreSQL in single-user mode, or returns "".
func ParseSingleUserError(text string) string {
	if !strings.Contains(text, "ERROR:") && !strings.Contains(text, "FATAL:") && !strings.Contains(text, "PANIC:") {
		return ""
	}
	if strings.Contains(text, "contains errors") {
		return ParseStartupError(text) // the preceding lines have the details
	}
	var lines []string
	inError := false
	for line := range strings.Lines(text) {
		m := logRE.FindStringSubmatch(line)
		switch {
		case m == nil:
			continue
		case m[1] == "HINT" || m[1] == "DETAIL":
		default:
			inError = m[1] != "LOG"
		}
		if inError {
			lines = append(lines, line)
		}
	}
	return ParseStartupError(strings.Join(lines, ""))
}

var logRE = regexp.MustCompile(`(LOG|FATAL|ERROR|HINT|DETAIL|PANIC):\s+(.*)`)

// ParseStartupError extracts the reason for a failed start from PostgreSQL's output.
func ParseStartupError(text string) string {
	var logged, fatal []string
	last, current := "", &fatal // current receives DETAIL and HINT lines
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		m := logRE.FindStringSubmatch(line)
		switch {
		case m == nil:
			if line != "" {
				last = line
			}
		case m[1] == "LOG":
			if !strings.Contains(m[2], "skipping missing configuration file") {
				logged = append(logged, m[2])
			}
			current = &logged
		case (m[1] == "HINT" || m[1] == "DETAIL") && len(*current) > 0:
			(*current)[len(*current)-1] += ": " + strings.TrimSuffix(m[2], ".")
		default:
			fatal = append(fatal, strings.TrimSuffix(m[2], "."))
			current = &fatal
		}
	}
	if len(logged) > 0 { // more specific than the FATAL "contains errors"
		return strings.Join(logged, "; ")
	}
	if len(fatal) > 0 {
		return strings.Join(fatal, ": ")
	}
	return last
}
