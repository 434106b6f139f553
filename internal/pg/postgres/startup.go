package postgres

import (
	"regexp"
	"strings"
)

// SingleComplaint finds the errors in what a PostgreSQL in single-user mode wrote;
// "" is none.
func SingleComplaint(text string) string {
	if !strings.Contains(text, "ERROR:") && !strings.Contains(text, "FATAL:") && !strings.Contains(text, "PANIC:") {
		return ""
	}
	if strings.Contains(text, "contains errors") {
		return Complaint(text) // the lines before say which
	}
	var lines []string
	about := false
	for line := range strings.Lines(text) {
		m := logRE.FindStringSubmatch(line)
		switch {
		case m == nil:
			continue
		case m[1] == "HINT" || m[1] == "DETAIL":
		default:
			about = m[1] != "LOG"
		}
		if about {
			lines = append(lines, line)
		}
	}
	return Complaint(strings.Join(lines, ""))
}

var logRE = regexp.MustCompile(`(LOG|FATAL|ERROR|HINT|DETAIL|PANIC):\s+(.*)`)

// Complaint finds in what PostgreSQL wrote why it did not start.
func Complaint(text string) string {
	var logged, fatal []string
	last, about := "", &fatal // about takes a detail or a hint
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
			about = &logged
		case (m[1] == "HINT" || m[1] == "DETAIL") && len(*about) > 0:
			(*about)[len(*about)-1] += ": " + strings.TrimSuffix(m[2], ".")
		default:
			fatal = append(fatal, strings.TrimSuffix(m[2], "."))
			about = &fatal
		}
	}
	if len(logged) > 0 { // that the file has errors says less than which
		return strings.Join(logged, "; ")
	}
	if len(fatal) > 0 {
		return strings.Join(fatal, ": ")
	}
	return last
}
