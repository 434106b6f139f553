package prose

import (
	"slices"
	"strings"

	"pgha/api"
)

// ConditionOf returns the condition that a line of the to-do list is about, or zero.
func ConditionOf(s api.Status, line string) api.Condition {
	i := slices.IndexFunc(s.Conditions, func(c api.Condition) bool { return c.String() == line || c.Remedy == line })
	if i < 0 {
		return api.Condition{}
	}
	return s.Conditions[i]
}

// SplitAdvice splits a line of the to-do list. It marks no command in a message that quotes users, such as an application's name or the
// reason for maintenance.
func (f CommandFinder) SplitAdvice(s api.Status, line string) (spans []Span) {
	c := ConditionOf(s, line)
	message, endsWithRemedy := strings.CutSuffix(line, c.Remedy)
	if quotesUsers := c.IsFinding() || c.Code == api.CodeMaintenance; quotesUsers && endsWithRemedy && c.Remedy != "" {
		spans, line = []Span{{Text: message}}, c.Remedy
	}
	declared := []string{c.Command}
	for _, step := range s.Next {
		declared = append(declared, step.Command)
	}
	return append(spans, f.SplitEndingWith(line, declared...)...)
}

// SplitEndingWith is [CommandFinder.Split] for the commands of any program. The text may end with one of the given ones.
func (f CommandFinder) SplitEndingWith(text string, commands ...string) []Span {
	last := ""
	for _, command := range commands {
		if strings.HasSuffix(text, command) && len(command) > len(last) {
			last = command
		}
	}
	if last == "" {
		return f.splitWithShell(text)
	}
	return append(f.splitWithShell(strings.TrimSuffix(text, last)), Span{Text: last, Command: true})
}
