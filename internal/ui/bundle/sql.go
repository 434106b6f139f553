package bundle

import (
	"strings"

	"pgha/internal/host/logs"
)

// omission stands for text that is not known to be free of an application's data.
const omission = "[...]"

// redactClientData rebuilds a record of PostgreSQL's log from its safe parts. It treats all processes alike: workers run SQL too,
// and the postmaster logs the statement of a crash.
func redactClientData(r logs.Record) logs.Record {
	field := func(name string) string {
		text, _ := r.Fields[name].(string)
		return text
	}
	isTorn := r.Fields == nil && strings.Contains(r.Msg, `"component":"`+logs.Postgres) // on its way from another node
	if field("severity") == "" && !isTorn {
		return r
	}
	safe := logs.Record{Time: r.Time, Level: r.Level, Component: r.Component, Node: r.Node, Msg: omission}
	if field("pid") == "" || !knownSeverity.MatchString(field("severity")) { // a fragment, or another format or language
		return safe
	}
	if field("context") == "" || serverContext.MatchString(field("context")) {
		safe.Msg = safeMessage(r.Msg)
	}
	safe.Fields = map[string]any{
		"severity":  field("severity"),
		"session":   knownSession.FindString(field("session")),
		"context":   knownContext.FindString(field("context")),
		"statement": safeStatement(field("statement"), r.Msg),
		"query":     safeStatement(field("query"), r.Msg),
	}
	if safe.Msg != omission {
		safe.Fields["detail"] = knownText(field("detail"))
	}
	return safe
}

// safeStatement ends a malformed statement at its first literal, because a stray quote turns the following values into words.
func safeStatement(sql, message string) string {
	stripped := logs.StripLiterals(sql)
	if head, _, found := strings.Cut(stripped, "?"); found && malformedSQL.MatchString(message) {
		return head + omission
	}
	return stripped
}

// safeMessage keeps, of a message that is not known, the words and names before anything that could be a value.
func safeMessage(message string) string {
	if known := knownText(message); known != "" {
		return known
	}
	words := leadingWords.FindString(message)
	if words == message {
		return message
	}
	return words + omission
}

// knownText returns the safe form of a message or detail that is on one of the lists, and otherwise "".
func knownText(text string) string {
	if prefix := statementPrefix.FindString(text); prefix != "" {
		return prefix + logs.StripLiterals(text[len(prefix):])
	}
	line, rest, _ := strings.Cut(text, "\n")
	if !serverMessage.MatchString(line) {
		return ""
	}
	line = advisoryKey.ReplaceAllLiteralString(line, "advisory lock "+omission)
	if own, remote, found := strings.Cut(line, "ERROR:  "); found {
		line = own + "ERROR:  " + safeMessage(remote)
	}
	return strings.Join(append([]string{line}, archiveError.FindAllString(rest, -1)...), "\n")
}
