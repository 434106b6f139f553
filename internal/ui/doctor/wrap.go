package doctor

import (
	"strings"

	"github.com/charmbracelet/x/ansi"

	"pgha/internal/ui/prose"
)

// Width is the number of columns of a terminal. The zero value, for a pipe or a file, leaves each text on one line.
type Width int

// indent begins the further lines of a text, and commandIndent the line of a command.
const indent, commandIndent = "     ", "       "

// wrap returns the lines of a text after a prefix. Unlike [ansi.Wrap], it breaks neither a path nor a flag, which must survive copying.
func (w Width) wrap(prefix, text string) string {
	if w == 0 {
		return prefix + text + "\n"
	}
	lines, line, separator := "", prefix, ""
	for word := range strings.FieldsSeq(text) {
		if separator != "" && ansi.StringWidth(line+separator+word) > int(w) {
			lines += line + "\n"
			line, separator = indent, ""
		}
		line += separator + word
		separator = " "
	}
	return lines + line + "\n"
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
