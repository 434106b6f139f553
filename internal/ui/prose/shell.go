package prose

import (
	"slices"
	"strings"
)

// shellPrograms are the first words of the commands that remedies contain.
var shellPrograms = strings.Fields(`pgha apt apt-get apt-mark chattr chmod chown chronyc cp df dpkg du install ip journalctl kill ldconfig ls
	mkdir mount mv nft ps rm sed ssh-keygen sudo swapoff sysctl systemctl systemd-run timedatectl top truncate ufw umount usermod`)

// verbs are the programs whose names also begin sentences, as in "mount it". Their commands go on with a flag, a path or a number.
var verbs = strings.Fields("install kill mount truncate")

// proseWords end a command that no punctuation ends.
var proseWords = strings.Fields("again and ends for here if lists or otherwise shows then there when")

// CutShellCommand cuts a text around its first command, which begins the text or follows a colon or the word "then".
func CutShellCommand(text string) (before, command, after string) {
	for start := range text {
		before = text[:start]
		if start > 0 && !strings.HasSuffix(before, ": ") && !strings.HasSuffix(before, " then ") && before != "then " {
			continue
		}
		program, arguments, _ := strings.Cut(text[start:], " ")
		isVerb := slices.Contains(verbs, program) && strings.IndexAny(arguments, "-/0123456789") != 0
		isProse := isVerb || strings.HasPrefix(arguments, "on ") || strings.HasPrefix(arguments, "the ")
		if slices.Contains(shellPrograms, program) && !isProse {
			end := start + shellCommandLen(text[start:])
			return before, text[start:end], text[end:]
		}
	}
	return text, "", ""
}

// shellCommandLen returns the length of the command at the start of a text.
// A semicolon ends it only before prose, because shells use it too.
func shellCommandLen(text string) int {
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

// splitWithShell is [CommandFinder.Split], and also finds the commands of the programs for which it has no tree.
func (f CommandFinder) splitWithShell(text string) (spans []Span) {
	pending := ""
	for text != "" {
		before, command, after := CutShellCommand(text)
		pending, text = pending+before, after
		isOffered := strings.HasSuffix(pending, ": ") // a sentence can begin with the name of a program
		if command == "" || strings.HasPrefix(command, "pgha") || !isOffered {
			pending += command
			continue
		}
		spans = append(append(spans, f.Split(pending)...), Span{Text: command, Command: true})
		pending = ""
	}
	return append(spans, f.Split(pending)...)
}
