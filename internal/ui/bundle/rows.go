package bundle

import (
	"bytes"
	"encoding/json"
	"path"
	"regexp"
	"slices"
	"strings"

	"pgha/internal/pg/collation"
)

// pgha's own messages quote the errors of PostgreSQL and its tools, and these can quote rows.

// filesWithMessages hold events, conditions or the daemon's log.
var filesWithMessages = []string{"status.txt", "doctor.txt", "events.txt", "log.txt", "unit.txt", "systemd.txt"}

var (
	// quotedErrorRE matches the start of an error of PostgreSQL. One of pgBackRest has a number in brackets, and no rows.
	quotedErrorRE = regexp.MustCompile(`\bERROR: +[^\[ ]`)
	// valuesRE matches the text after which values follow in any form.
	valuesRE = regexp.MustCompile(`\b(?:DETAIL|CONTEXT|detail): |` + regexp.QuoteMeta(collation.BeforeKeys))
	// raisedRE matches the signs of a message that a function has worded.
	raisedRE     = regexp.MustCompile(`SQLSTATE P0001| at RAISE`)
	jsonStringRE = regexp.MustCompile(`"(?:[^"\\]|\\.)*"`)
)

// omitRows returns the content of the named file without the rows that its messages quote.
func omitRows(name string, data []byte) []byte {
	switch {
	case path.Ext(name) == ".json":
		return jsonStringRE.ReplaceAllFunc(data, omitRowsOfJSONString)
	case slices.Contains(filesWithMessages, path.Base(name)):
		return omitRowsOfLines(data)
	}
	return data
}

func omitRowsOfJSONString(literal []byte) []byte {
	var message string
	if json.Unmarshal(literal, &message) != nil || cutBeforeRows(message) == message {
		return literal
	}
	safe, _ := json.Marshal(cutBeforeRows(message)) // cannot fail for a string
	return safe
}

// omitRowsOfLines also drops the rest of a message that it has cut, which is indented further.
func omitRowsOfLines(data []byte) []byte {
	var out bytes.Buffer
	cutIndent := -1
	for line := range strings.Lines(string(data)) {
		indent := len(line) - len(strings.TrimLeft(line, " \t"))
		if cutIndent >= 0 && indent > cutIndent {
			continue
		}
		cutIndent = -1
		message := strings.TrimSuffix(line, "\n")
		safe := cutBeforeRows(message)
		if safe != message {
			cutIndent = indent
		}
		out.WriteString(safe + line[len(message):])
	}
	return out.Bytes()
}

// cutBeforeRows ends a message where a value could begin.
func cutBeforeRows(message string) string {
	safe := message
	if at := valuesRE.FindStringIndex(safe); at != nil {
		safe = safe[:at[1]] + omission
	}
	at := quotedErrorRE.FindStringIndex(safe)
	if at == nil {
		return safe
	}
	own, quoted := message[:at[0]], safe[at[0]:]
	if raisedRE.MatchString(message) {
		return own + "ERROR: " + omission
	}
	text := strings.TrimLeft(strings.TrimPrefix(quoted, "ERROR:"), " ")
	return strings.TrimSuffix(safe, text) + safeMessage(text)
}
