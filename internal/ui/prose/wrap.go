package prose

import (
	"strings"

	"github.com/charmbracelet/x/ansi"
)

// commandIndent sets a command apart from the text above it.
const commandIndent = "  "

// Wrap breaks a sentence at its spaces into lines of width columns. The first line begins with prefix, and the others are indented to
// match. A command that the sentence offers stands alone on its line, and is left for the terminal to break, so that it can be pasted.
func Wrap(prefix string, spans []Span, width int) []string {
	return WrapWithIndent(prefix, strings.Repeat(" ", ansi.StringWidth(prefix)), spans, width)
}

// WrapWithIndent is [Wrap] with another indentation of the further lines.
func WrapWithIndent(prefix, indent string, spans []Span, width int) []string {
	p := paragraph{width: width, indent: indent, line: prefix}
	spans = offerLastAside(joinPipelines(joinSequences(spans)))
	for i, span := range spans {
		switch {
		case !span.Command:
			p.addProse(span.Text)
		case isOffered(spans, i):
			p.addOffered(span.Text)
		default:
			p.word += span.Text
		}
	}
	p.endLine()
	return p.lines
}

// joinSequences keeps two commands together that only a semicolon separates, such as a stop and a start.
func joinSequences(spans []Span) (out []Span) {
	for _, span := range spans {
		last := len(out) - 1
		if span.Command && last > 0 && out[last].Text == "; " && out[last-1].Command {
			span.Text = out[last-1].Text + "; " + span.Text
			out = out[:last-1]
		}
		out = append(out, span)
	}
	return out
}

// joinPipelines extends a command that goes on with a shell's operator to the end of its clause.
func joinPipelines(spans []Span) []Span {
	for i := range len(spans) - 1 {
		next := spans[i+1].Text
		if !spans[i].Command || !strings.HasPrefix(next, " && ") && !strings.HasPrefix(next, " | ") {
			continue
		}
		var rest strings.Builder
		for _, span := range spans[i:] {
			rest.WriteString(span.Text)
		}
		command, _, _ := strings.Cut(rest.String(), "; ")
		return append(spans[:i:i], Span{Text: command, Command: true}, Span{Text: strings.TrimPrefix(rest.String(), command)})
	}
	return spans
}

// offerLastAside puts a colon before a command that ends the sentence in parentheses.
func offerLastAside(spans []Span) []Span {
	n := len(spans)
	if n < 3 || spans[n-1].Text != ")" || !spans[n-2].Command {
		return spans
	}
	before, isAside := strings.CutSuffix(spans[n-3].Text, " (")
	if !isAside {
		return spans
	}
	return append(spans[:n-3:n-3], Span{Text: before + ": "}, spans[n-2])
}

// isOffered tells a command to run now, which follows a colon and ends its clause, from one that the sentence only mentions.
func isOffered(spans []Span, i int) bool {
	followsColon := i == 0 || strings.HasSuffix(spans[i-1].Text, ": ")
	if i == len(spans)-1 || spans[i+1].Text == "" {
		return followsColon
	}
	return i > 0 && followsColon && strings.IndexAny(spans[i+1].Text, ";,.") == 0
}

// paragraph collects lines.
type paragraph struct {
	width  int
	indent string
	lines  []string
	line   string // the unfinished line, with its prefix or indentation
	word   string // the unfinished word
	// hasWords is false while line is only the prefix or the indentation.
	hasWords, followsCommand bool
}

func (p *paragraph) addProse(text string) {
	if p.followsCommand { // the line's end replaces the punctuation
		text, p.followsCommand = strings.TrimLeft(text, ";,."), false
	}
	for i, part := range strings.Split(text, " ") {
		if i > 0 {
			p.endWord()
		}
		p.word += part
	}
}

func (p *paragraph) addOffered(command string) {
	hasOnlyPrefix := !p.hasWords && p.word == "" && strings.TrimSpace(p.line) != ""
	if hasOnlyPrefix {
		p.word = "run:"
	}
	p.endLine()
	p.lines = append(p.lines, p.indent+commandIndent+command)
	p.followsCommand = true
}

func (p *paragraph) endWord() {
	word := p.word
	p.word = ""
	switch {
	case word == "":
		return
	case !p.hasWords:
		p.line += word
	case ansi.StringWidth(p.line)+1+ansi.StringWidth(word) <= p.width:
		p.line += " " + word
	default:
		p.lines = append(p.lines, p.line)
		p.line = p.indent + word
	}
	p.hasWords = true
}

func (p *paragraph) endLine() {
	p.endWord()
	if p.hasWords {
		p.lines = append(p.lines, p.line)
	}
	p.line, p.hasWords = p.indent, false
}
