//go:build full

package systemd_test

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/tests/kit/machine"
)

const (
	// effectTime is how long the operator waits before running the same command again.
	effectTime  = 20 * time.Second
	maxCommands = 4
)

// operator recovers a cluster by what pgha prints. It knows which host was restarted, but nothing of the fault.
type operator struct {
	hosts       []*machine.Machine // the restarted host first
	patience    time.Duration      // for a healthy cluster or a further command
	readingTime time.Duration      // a command must stay in the status for so long before the operator runs it
	transcript  *transcript

	commands int
	followed []advice
}

// advice is the first possible step of a status.
type advice struct {
	step  api.NextStep
	asked *machine.Machine
	since time.Time // when the status first gave this step
	// isForNewHost is set if the restarted host is no node any more, so that only a step that provides a host is possible.
	isForNewHost bool
	text         string // the status as a person sees it
}

var arrowLine = regexp.MustCompile(`(?m)^ *-> (.*)$`)

// line returns the first line with an arrow.
func (a advice) line() string {
	if match := arrowLine.FindStringSubmatch(a.text); match != nil {
		return match[1]
	}
	return ""
}

// isPrinted reports whether a person finds the step's command.
func (a advice) isPrinted() bool {
	return strings.HasSuffix(a.line(), a.step.Command) || a.isForNewHost && strings.Contains(a.text, a.step.Command)
}

func (a advice) key() string { return fmt.Sprint(a.step.Action, a.step.Node, a.step.Command) }

// transcript records what the operator did and saw.
type transcript struct {
	strings.Builder
	start time.Time
}

func (t *transcript) add(format string, args ...any) {
	fmt.Fprintf(t, "[%.1f s] %s\n", time.Since(t.start).Seconds(), strings.TrimSpace(fmt.Sprintf(format, args...)))
}

// recoverCluster follows the advice until all nodes are healthy.
func (o *operator) recoverCluster(ctx context.Context) error {
	var current advice
	lastRun := map[string]time.Time{}
	for deadline := time.Now().Add(o.patience); ctx.Err() == nil; poll.Sleep(ctx, time.Second) {
		sick := o.findUnhealthy(ctx)
		switch {
		case sick == nil:
			return nil
		case time.Now().After(deadline):
			o.readText(ctx, sick)
			return fmt.Errorf("%s is not healthy after %d commands, and its first step is %q", sick.Name(), o.commands, current.step.Text)
		}
		next := o.ask(ctx, sick)
		if next.key() != current.key() {
			current = next
			o.transcript.add("%s: first step %s %s: %s", next.asked.Name(), next.step.Action, next.step.Node, next.step.Text)
		}
		current.step = next.step // its text may have changed
		if current.step.Command == "" || time.Since(current.since) < o.readingTime || time.Since(lastRun[current.key()]) < effectTime {
			continue
		}
		current.text = o.readText(ctx, current.asked)
		if !current.isPrinted() && o.ask(ctx, sick).key() != current.key() {
			continue // the status has changed between the two readings
		}
		if err := o.follow(ctx, current); err != nil {
			return err
		}
		lastRun[current.key()], deadline = time.Now(), time.Now().Add(o.patience)
	}
	return context.Cause(ctx)
}

// findUnhealthy returns the first host whose status is not HEALTHY, or nil.
func (o *operator) findUnhealthy(ctx context.Context) *machine.Machine {
	for _, m := range o.hosts {
		if s, err := fetchStatus(ctx, m); err != nil || s.Health != api.Healthy {
			return m
		}
	}
	return nil
}

func (o *operator) find(name string) *machine.Machine {
	if i := slices.IndexFunc(o.hosts, func(m *machine.Machine) bool { return m.Name() == name }); i >= 0 {
		return o.hosts[i]
	}
	return nil
}

// ask reads the first step on a host, or on the host to which that refers. A status that cannot be read has no step.
func (o *operator) ask(ctx context.Context, m *machine.Machine) advice {
	a := advice{since: time.Now()}
	for range o.hosts {
		var status api.Status
		out, _ := m.Run(ctx, "sh", "-c", "pgha status --json 2>/dev/null") // the exit status tells the health
		a.asked, a.step = m, api.NextStep{}
		if err := json.Unmarshal([]byte(out), &status); err != nil || len(status.Next) == 0 {
			a.step.Text = strings.Join(append([]string{status.Verdict}, status.ToDo...), " -> ")
			break
		}
		a.step = status.Next[0]
		if i := slices.IndexFunc(status.Next, providesHost); i >= 0 && a.isForNewHost {
			a.step = status.Next[i]
		}
		if a.step.Action != api.StepAskNode {
			break
		}
		if m = o.find(a.step.Node); m == nil { // any member will do
			m, a.isForNewHost = o.hosts[1], true
		}
	}
	return a
}

func providesHost(step api.NextStep) bool { return step.Action == api.StepProvideHost }

// readText reads the status as a person sees it.
func (o *operator) readText(ctx context.Context, m *machine.Machine) string {
	out, _ := m.Run(ctx, "pgha", "status")
	o.transcript.add("root@%s:~# pgha status\n%s", m.Name(), out)
	return out
}

// printedCommand matches the commands for a new member in the output of another command.
var printedCommand = regexp.MustCompile(`(?m)(pgha reset[ a-z-]* && )?pgha join (--\S+ )*\S{20,}.*$|^ +pgha reset[ a-z-]*$`)

// follow takes a step, and runs the commands that it prints on the restarted host.
func (o *operator) follow(ctx context.Context, a advice) error {
	if !a.isPrinted() {
		return fmt.Errorf("the first step has the command %q, but a person reads: %s", a.step.Command, a.line())
	}
	o.followed = append(o.followed, a)
	for _, name := range a.step.StopFirst {
		if _, err := o.run(ctx, o.find(name), "systemctl stop pgha"); err != nil {
			return err
		}
	}
	host := a.asked
	if a.step.Node != "" {
		host = o.find(a.step.Node)
	}
	out, err := o.run(ctx, host, a.step.Command)
	if err != nil {
		return err
	}
	for _, command := range printedCommand.FindAllString(out, -1) {
		if _, err := o.run(ctx, o.hosts[0], strings.TrimSpace(command)); err != nil {
			return err
		}
	}
	return nil
}

// askingCommand matches each command in a list that may ask for confirmation.
var askingCommand = regexp.MustCompile(`(?:^|&& |; )(?:sudo )?(?:pgha|apt|apt-get) [^&;|]*[^&;| ]`)

// run pastes a command, and confirms it. Only the status judges its effect: doctor's exit status also reflects unrelated findings.
func (o *operator) run(ctx context.Context, m *machine.Machine, command string) (string, error) {
	if m == nil {
		return "", fmt.Errorf("the command %q is for an unknown node", command)
	}
	if o.commands == maxCommands {
		return "", fmt.Errorf("%d commands were not enough; the next is %q", maxCommands, command)
	}
	o.commands++
	ctx, cancel := context.WithTimeout(ctx, 2*o.patience)
	defer cancel()
	command = askingCommand.ReplaceAllString(command, "$0 --yes")
	out, err := m.Run(ctx, "bash", "-c", command)
	status, err := exitStatus(err)
	o.transcript.add("root@%s:~# %s\n%s(exit status %d)", m.Name(), command, out, status)
	return out, err
}
