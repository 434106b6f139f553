package prose

import (
	"regexp"
	"slices"
	"strings"

	"pgha/api"
)

// Command is a node in the tree of a program's commands. The tree shows where a command in a sentence ends.
type Command struct {
	Name        string
	Subcommands []Command
	// Choices are the words that the command accepts as arguments, such as the components of pgha logs.
	Choices []string
	// RequiredArgs is the number of arguments that the command needs. A sentence that only names the command may omit them.
	RequiredArgs int
	// TakesAnyWord means that the word after the command's name is always its argument, as the topic of pgha help is.
	TakesAnyWord bool
}

// otherPrograms has the commands of other programs that pgha's advice mentions.
var otherPrograms = []Command{
	{Name: "apt", Subcommands: []Command{{Name: "install", TakesAnyWord: true}}},
	{Name: "chronyc", Subcommands: []Command{{Name: "makestep"}}},
	{Name: "journalctl", Subcommands: []Command{{Name: "-u", Choices: []string{"pgha"}}}},
	{Name: "rm", Subcommands: []Command{{Name: "-r"}}},
	{Name: "systemctl", Subcommands: []Command{
		{Name: "restart", Choices: []string{"pgha", "systemd-timesyncd"}},
		{Name: "start", Choices: []string{"pgha"}},
		{Name: "status", Choices: []string{"pgha"}},
		{Name: "stop", Choices: []string{"pgha", "postgresql"}},
	}},
}

// Span is a piece of a sentence. A display sets commands apart for copying.
type Span struct {
	Text    string
	Command bool
}

// CommandFinder finds the commands in sentences.
type CommandFinder struct {
	programs []Command
	members  []string // the names of the nodes, which count as arguments of any command
}

// NewCommandFinder returns a finder of these commands of pgha, and of those of other programs.
func NewCommandFinder(pghaCommands []Command) CommandFinder {
	return CommandFinder{programs: append([]Command{{Name: "pgha", Subcommands: pghaCommands}}, otherPrograms...)}
}

// WithMembers returns a finder that knows the names of the cluster's nodes.
func (f CommandFinder) WithMembers(members []api.MemberStatus) CommandFinder {
	f.members = nil
	for _, m := range members {
		f.members = append(f.members, m.Name)
	}
	return f
}

// Split splits text into plain and command spans.
func (f CommandFinder) Split(text string) []Span {
	var out []Span
	start := 0 // start of the pending plain span
	for pos := 0; pos < len(text); {
		n := 0
		if beginsWord := pos == 0 || text[pos-1] == ' ' || text[pos-1] == '('; beginsWord {
			n = f.commandLen(text[pos:])
		}
		if n == 0 {
			pos++
			continue
		}
		if pos > start {
			out = append(out, Span{Text: text[start:pos]})
		}
		out = append(out, Span{Text: text[pos : pos+n], Command: true})
		pos += n
		start = pos
	}
	if start < len(text) {
		out = append(out, Span{Text: text[start:]})
	}
	return out
}

// commandLen returns the length of the command that text starts with, or 0. The name of a program alone is no command.
func (f CommandFinder) commandLen(text string) int {
	command, isProgram := findCommand(f.programs, firstWord(text))
	if !isProgram {
		return 0
	}
	programLen := len(command.Name)
	n := programLen
	for {
		subcommand, found := findCommand(command.Subcommands, wordAfterSpace(text[n:]))
		if !found {
			break
		}
		command = subcommand
		n += len(" " + command.Name)
	}
	if n == programLen {
		return 0
	}
	return n + f.argumentsLen(command, text[n:])
}

// argumentPattern matches the words that are not prose: flags, paths, numbers, placeholders and settings.
var argumentPattern = regexp.MustCompile(`^[-/\d]|^[A-Z]+$|\w[_.]\w|=`)

// argumentsLen returns the length of the arguments in the text that follows a command's name, each with the space before it.
func (f CommandFinder) argumentsLen(command Command, text string) (n int) {
	previous := ""
	for count := 0; strings.HasPrefix(text[n:], " "); count++ {
		word := quotedPrefix(text[n+1:])
		if word == "" {
			word = firstWord(text[n+1:])
			isExpected := (count == 0 && command.TakesAnyWord) ||
				(count < command.RequiredArgs && !continuesWithProse(text[n+len(" "+word):])) ||
				previous == "-d" // which takes the name of a database
			isKnown := slices.Contains(command.Choices, word) || slices.Contains(f.members, word) || argumentPattern.MatchString(word)
			isUnfinishedQuote := strings.IndexAny(word, `'"`) == 0
			if word == "" || isUnfinishedQuote || (!isExpected && !isKnown) {
				break
			}
		}
		n += len(" " + word)
		previous = word
	}
	return n
}

// continuesWithProse reports whether the text after a word goes on with an ordinary word. It tells "pgha db url prints it" from
// "pgha db url app" and "pgha db url app --json".
func continuesWithProse(text string) bool {
	next := wordAfterSpace(text)
	return next != "" && !argumentPattern.MatchString(next)
}

func findCommand(commands []Command, name string) (Command, bool) {
	if i := slices.IndexFunc(commands, func(c Command) bool { return c.Name == name }); i >= 0 {
		return commands[i], true
	}
	return Command{}, false
}

// quotedPrefix returns the quoted argument that text starts with, including its quotes, or "".
func quotedPrefix(text string) string {
	if text == "" || (text[0] != '\'' && text[0] != '"') {
		return ""
	}
	if end := strings.IndexByte(text[1:], text[0]); end >= 0 {
		return text[:end+2]
	}
	return ""
}

// firstWord returns the first word of text without punctuation.
func firstWord(text string) string {
	if end := strings.IndexAny(text, " ,;:)"); end >= 0 {
		text = text[:end]
	}
	return strings.TrimRight(text, ".")
}

// wordAfterSpace returns the first word of text if a space precedes it, and otherwise "".
func wordAfterSpace(text string) string {
	if rest, found := strings.CutPrefix(text, " "); found {
		return firstWord(rest)
	}
	return ""
}
