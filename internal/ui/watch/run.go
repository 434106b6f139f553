package watch

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/colorprofile"
)

// Options say what is watched, and what an operator can do there.
type Options struct {
	Daemon Daemon
	// Explain says why the daemon has not answered, and what to do about it.
	Explain func(ctx context.Context, err error) (why string, todo []string)
	// Operate has the daemon run an operation to its end and tells its steps; when
	// ctx ends the operation is asked to end.
	Operate func(ctx context.Context, kind string, request any, step func(string)) error
}

// Lines writes a line for each change of state and each event to out until ctx
// ends, for a log or a program.
func Lines(ctx context.Context, o Options, out io.Writer, asJSON bool) {
	p := &plain{out: out, asJSON: asJSON}
	var mu sync.Mutex
	f := feeder{daemon: o.Daemon, explain: o.Explain, send: func(msg any) {
		mu.Lock()
		defer mu.Unlock()
		p.write(msg)
	}}
	f.feed(ctx, time.Now(), 0)
}

// Screen shows the cluster on a terminal until the operator quits or ctx ends. An
// operation that still runs then is asked to end, and what it leaves is the error.
func Screen(ctx context.Context, o Options, in io.Reader, out io.Writer, environ []string, more ...tea.ProgramOption) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	options := []tea.ProgramOption{tea.WithContext(ctx), tea.WithInput(in), tea.WithOutput(out), tea.WithEnvironment(environ), tea.WithoutSignalHandler()}
	if noColour(environ) {
		options = append(options, tea.WithColorProfile(colorprofile.ASCII))
	}
	var (
		p          *tea.Program
		operations sync.WaitGroup
		left       error // of the last operation
		late       bool  // it ended when nobody looked any more
	)
	m := model{now: time.Now(), start: func(asked context.Context, q question) {
		operations.Add(1)
		defer operations.Done()
		asked, stop := context.WithCancel(asked)
		defer stop()
		defer context.AfterFunc(ctx, stop)()
		left = o.Operate(asked, q.kind, q.request, func(text string) { p.Send(step{at: time.Now(), text: text}) })
		late = ctx.Err() != nil
		p.Send(ended{at: time.Now(), err: left})
	}}
	p = tea.NewProgram(m, append(options, more...)...)
	f := feeder{daemon: o.Daemon, history: true, explain: o.Explain, send: func(msg any) { p.Send(msg) }}
	var feeding sync.WaitGroup
	feeding.Go(func() { f.feed(ctx, time.Time{}, eventsKept) })
	last, err := p.Run()
	cut := ctx.Err() != nil
	cancel()
	feeding.Wait()
	operations.Wait()
	if m, ok := last.(model); ok && m.run != nil && (m.run.end == nil || late) && left != nil {
		return fmt.Errorf("%s: %w", m.run.words, left)
	}
	if err != nil && !cut {
		return fmt.Errorf("show the cluster: %w", err)
	}
	return nil
}

// noColour says whether NO_COLOR is set to anything, as https://no-color.org asks.
func noColour(environ []string) bool {
	for _, e := range environ {
		if value, ok := strings.CutPrefix(e, "NO_COLOR="); ok && value != "" {
			return true
		}
	}
	return false
}
