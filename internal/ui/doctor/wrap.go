package doctor

import (
	"slices"
	"strings"

	"github.com/charmbracelet/x/ansi"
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
		before, command, after := cutCommand(text)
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

// programs are the first words of the commands that remedies contain.
var programs = strings.Fields(`pgha apt apt-get apt-mark chattr chmod chown chronyc cp df dpkg du install ip journalctl kill ldconfig ls
	mkdir mount mv nft ps rm sed sudo swapoff sysctl systemctl systemd-run timedatectl top truncate ufw umount`)

// proseWords end a command that no punctuation ends.
var proseWords = strings.Fields("again and ends for here if lists or otherwise shows then there when")

// cutCommand cuts a text around its first command, which begins the text or follows a colon or the word "then".
func cutCommand(text string) (before, command, after string) {
	for start := range text {
		before = text[:start]
		if start > 0 && !strings.HasSuffix(before, ": ") && !strings.HasSuffix(before, " then ") && before != "then " {
			continue
		}
		program, arguments, _ := strings.Cut(text[start:], " ")
		isProse := strings.HasPrefix(arguments, "on ") || strings.HasPrefix(arguments, "the ") // as in "install the package"
		if slices.Contains(programs, program) && !isProse {
			end := start + commandLen(text[start:])
			return before, text[start:end], text[end:]
		}
	}
	return text, "", ""
}

// commandLen returns the length of the command at the start of a text. A semicolon ends it only before prose, because shells use it too.
func commandLen(text string) int {
	var quote rune
	for i, r := range text {
		nextWord, _, _ := strings.Cut(strings.TrimLeft(text[i:], "; "), " ")
		switch {
		case i > 0 && text[i-1] == '\\' && quote != '\'':
		case r == quote:
			quote = 0
		case quote != 0:
		case r == '\'' || r == '"':
			quote = r
		case strings.HasPrefix(text[i:], ", "), strings.HasPrefix(text[i:], " ("):
			return i
		case (r == ' ' || r == ';') && slices.Contains(proseWords, strings.TrimRight(nextWord, ",:")):
			return i
		}
	}
	return len(text)
}
