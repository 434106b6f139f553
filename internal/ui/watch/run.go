package watch

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"
	"sync"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/colorprofile"

	"pgha/api"
)

// Options configures [RunPlain] and [RunTUI].
type Options struct {
	Daemon Daemon
	// Explain returns the reason for a failed daemon request and the suggested remedies.
	Explain func(ctx context.Context, err error) (reason string, todo []string)
	// Plan, if set, returns the result of a dry run, or [errors.ErrUnsupported] if the daemon is too old.
	Plan func(ctx context.Context, kind string, request any) (api.Plan, error)
	// Operate runs an operation on the daemon to completion and reports its steps. Canceling ctx asks the operation to stop.
	Operate func(ctx context.Context, kind string, request any, step func(string)) error
}

// RunPlain prints a line for each state change and each event until ctx is done, for logs and scripts.
func RunPlain(ctx context.Context, o Options, out io.Writer, asJSON bool) {
	p := &linePrinter{out: out, asJSON: asJSON}
	var mu sync.Mutex
	f := poller{daemon: o.Daemon, explain: o.Explain, send: func(msg any) {
		mu.Lock()
		defer mu.Unlock()
		p.write(msg)
	}}
	f.run(ctx, time.Now(), 0)
}

// RunTUI shows the cluster on a terminal until the operator quits or ctx is done. An operation that is still running is canceled,
// and the error describes the state that it left.
func RunTUI(ctx context.Context, o Options, in io.Reader, out io.Writer, environ []string, extra ...tea.ProgramOption) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	options := []tea.ProgramOption{tea.WithContext(ctx), tea.WithInput(in), tea.WithOutput(out),
		tea.WithEnvironment(environ), tea.WithoutSignalHandler()}
	if noColour(environ) {
		options = append(options, tea.WithColorProfile(colorprofile.ASCII))
	}
	var (
		p              *tea.Program
		operations     sync.WaitGroup
		opErr          error // from the last operation
		endedAfterExit bool  // its result was never displayed
	)
	m := model{now: time.Now(), start: func(opCtx context.Context, q prompt) {
		operations.Add(1)
		defer operations.Done()
		opCtx, stop := context.WithCancel(opCtx)
		defer stop()
		defer context.AfterFunc(ctx, stop)()
		opErr = o.Operate(opCtx, q.kind, q.request, func(text string) { p.Send(stepMsg{at: time.Now(), text: text}) })
		endedAfterExit = ctx.Err() != nil
		p.Send(doneMsg{at: time.Now(), err: opErr})
	}}
	if o.Plan != nil {
		m.fetchPlan = func(q prompt) (api.Plan, error) { return o.Plan(ctx, q.kind, q.request) }
	}
	p = tea.NewProgram(m, append(options, extra...)...)
	f := poller{daemon: o.Daemon, withHistory: true, explain: o.Explain, send: func(msg any) { p.Send(msg) }}
	var polling sync.WaitGroup
	polling.Go(func() { f.run(ctx, time.Time{}, maxEvents) })
	last, err := p.Run()
	canceled := ctx.Err() != nil
	cancel()
	polling.Wait()
	operations.Wait()
	if m, ok := last.(model); ok && m.op != nil && (m.op.result == nil || endedAfterExit) && opErr != nil {
		return fmt.Errorf("%s: %w", m.op.command, opErr)
	}
	if err != nil && !canceled {
		return fmt.Errorf("show the cluster: %w", err)
	}
	return nil
}

// noColour reports whether NO_COLOR is non-empty; see https://no-color.org.
func noColour(environ []string) bool {
	for _, e := range environ {
		if value, ok := strings.CutPrefix(e, "NO_COLOR="); ok && value != "" {
			return true
		}
	}
	return false
}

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
