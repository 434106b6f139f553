package doctor

import (
	"strings"

	"pgha/internal/ui/prose"
)

// Width is the number of columns of a terminal. The zero value, for a pipe or a file, leaves each text on one line.
type Width int

// indent begins the further lines of a text, and commandIndent the line of a command.
const indent, commandIndent = "     ", "       "

// wrap returns the lines of a text after a prefix.
func (w Width) wrap(prefix, text string) string {
	if w == 0 {
		return prefix + text + "\n"
	}
	words := []prose.Span{{Text: strings.Join(strings.Fields(text), " ")}}
	return strings.Join(prose.WrapWithIndent(prefix, indent, words, int(w)), "\n") + "\n"
}

// Advice returns the lines of a text after a prefix. On a terminal, each command in the text has a line of its own, and is never broken.
func (w Width) Advice(prefix, text string) (lines string) {
	if w == 0 {
		return w.wrap(prefix, text)
	}
	for text != "" {
		before, command, after := prose.CutShellCommand(text)
		if before == "" && lines == "" {
			before = "run:"
		}
		if before != "" {
			lines += w.wrap(prefix, before)
		}
		if command != "" {
			lines += commandIndent + command + "\n"
		}
		prefix, text = indent, strings.TrimLeft(after, ",;. ")
	}
	return lines
}
