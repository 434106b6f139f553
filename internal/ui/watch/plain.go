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

// plain writes a line for each change of state and each event.
type plain struct {
	out    io.Writer
	asJSON bool

	last string // what was said last of the state, without what changes all the time
}

// line is what --json writes, one a line; one of the last three is set.
type line struct {
	At     time.Time   `json:"at"`
	Status *api.Status `json:"status,omitempty"`
	Event  *api.Event  `json:"event,omitempty"`
	Silent string      `json:"no_answer,omitempty"` // why the daemon does not answer
}

// numbers are the parts of a verdict that change all the time, as a lag.
var numbers = regexp.MustCompile(`\([^)]*\)`)

func (p *plain) write(msg any) {
	switch msg := msg.(type) {
	case answered:
		s := msg.status
		text := fmt.Sprintf("%s: %s; data: %s", strings.ToUpper(s.Health.String()), s.Verdict, s.Promise.DataText())
		key := fmt.Sprint(numbers.ReplaceAllString(text, ""), s.Leader)
		if len(s.ToDo) > 0 {
			text += " -> " + strings.Join(s.ToDo, " -> ")
		}
		p.state(key, text, line{At: msg.at, Status: &s})
	case silence:
		text := "NO ANSWER: " + msg.why
		if len(msg.todo) > 0 {
			text += " -> " + strings.Join(msg.todo, " -> ")
		}
		p.state("silent", text, line{At: msg.at, Silent: msg.why})
	case happened:
		e := msg.event
		p.print(e.Line(), line{At: e.At, Event: &e})
	}
}

// state writes of a state only what is new.
func (p *plain) state(key, text string, l line) {
	if key == p.last {
		return
	}
	p.last = key
	p.print(api.Event{At: l.At, Kind: "status", Actor: "pgha", Text: text}.Line(), l)
}

func (p *plain) print(text string, l line) {
	if p.asJSON {
		_ = json.NewEncoder(p.out).Encode(l) // whoever reads has gone: the process ends by its signal
		return
	}
	fmt.Fprintln(p.out, text)
}
