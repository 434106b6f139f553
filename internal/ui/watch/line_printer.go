package watch

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"pgha/api"
)

// linePrinter prints a line for each state change and each event.
type linePrinter struct {
	out    io.Writer
	asJSON bool

	lastKey string // last printed state, without its volatile parts
}

// jsonLine is a line of --json output. Either Status, Event or NoAnswer is set.
type jsonLine struct {
	At       time.Time   `json:"at"`
	Status   *api.Status `json:"status,omitempty"`
	Event    *api.Event  `json:"event,omitempty"`
	NoAnswer string      `json:"no_answer,omitempty"` // why the daemon does not answer
}

// volatilePattern matches the parts of a verdict that change constantly, such as lag.
var volatilePattern = regexp.MustCompile(`\([^)]*\)`)

func (p *linePrinter) write(msg any) {
	switch msg := msg.(type) {
	case statusMsg:
		s := msg.status
		text := fmt.Sprintf("%s: %s; data: %s", strings.ToUpper(s.Health.String()), s.Verdict, s.Promise.DataText())
		key := fmt.Sprint(volatilePattern.ReplaceAllString(text, ""), s.Leader)
		if len(s.ToDo) > 0 {
			text += " -> " + strings.Join(s.ToDo, " -> ")
		}
		p.printIfChanged(key, text, jsonLine{At: msg.at, Status: &s})
	case statusErrMsg:
		text := "NO ANSWER: " + msg.reason
		if len(msg.todo) > 0 {
			text += " -> " + strings.Join(msg.todo, " -> ")
		}
		p.printIfChanged("silent", text, jsonLine{At: msg.at, NoAnswer: msg.reason})
	case eventMsg:
		e := msg.event
		p.print(e.Line(), jsonLine{At: e.At, Event: &e})
	}
}

func (p *linePrinter) printIfChanged(key, text string, l jsonLine) {
	if key == p.lastKey {
		return
	}
	p.lastKey = key
	p.print(api.Event{At: l.At, Kind: "status", Actor: "pgha", Text: text}.Line(), l)
}

func (p *linePrinter) print(text string, l jsonLine) {
	if p.asJSON {
		_ = json.NewEncoder(p.out).Encode(l) // if the reader exits, SIGPIPE terminates the process
		return
	}
	fmt.Fprintln(p.out, text)
}
