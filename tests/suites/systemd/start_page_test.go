//go:build full

package systemd_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/charmbracelet/x/ansi"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/manual"
	"pgha/tests/kit/testbed"
)

// startPage runs the commands of one of the manual's start pages, on a terminal. The test fails unless each of them has run.
type startPage struct {
	t            *testing.T
	name         string
	unused       []string // blocks
	replacements []string // pairs of a placeholder and its value
}

func readStartPage(t *testing.T, name string) *startPage {
	p := &startPage{t: t, name: name, unused: manual.Blocks(name)}
	t.Cleanup(func() {
		if len(p.unused) > 0 && !t.Failed() {
			t.Errorf("these commands of the page %s have not run: %q", name, p.unused)
		}
	})
	return p
}

// replace gives values to the placeholders and examples of the page.
func (p *startPage) replace(pairs ...string) { p.replacements = append(p.replacements, pairs...) }

// answer is what the user types when a command has printed the prompt. It gets the output so far.
type answer struct {
	prompt string
	reply  func(output string) string
}

func typed(prompt, text string) answer { return answer{prompt, func(string) string { return text }} }

var confirmation = typed("[y/N]", "y")

// run runs the page's block that contains text, and returns its output.
func (p *startPage) run(ctx context.Context, m *machine.Machine, text string, answers ...answer) string {
	p.t.Helper()
	out, err := p.try(ctx, m, text, answers...)
	if err != nil {
		p.t.Fatal(err)
	}
	return out
}

func (p *startPage) try(ctx context.Context, m *machine.Machine, text string, answers ...answer) (string, error) {
	p.t.Helper()
	block := manual.Block(p.t, p.name, text)
	p.unused = slices.DeleteFunc(p.unused, func(b string) bool { return b == block })
	script := strings.NewReplacer(p.replacements...).Replace(block)
	out, err := runOnTerminal(ctx, p.t, m, script, answers)
	p.t.Logf("root@%s:~# %s\n%s", m.Name(), script, out)
	return out, err
}

// runOnTerminal runs a script, which stops at its first failure, and types each answer when its prompt appears.
func runOnTerminal(ctx context.Context, t *testing.T, m *machine.Machine, script string, answers []answer) (string, error) {
	const recording = "/run/terminal-output"
	mustRun(ctx, t, m, "rm", "-f", recording)
	recordingPath, err := m.Path(recording)
	clustertest.Must(t, err)
	input, keyboard, err := os.Pipe()
	clustertest.Must(t, err)
	defer input.Close()
	defer keyboard.Close()

	running, end := context.WithCancel(ctx)
	ended := make(chan struct{})
	var out string
	var runErr error
	go func() {
		defer end()
		out, runErr = m.RunWithInput(ctx, input, "script", "--quiet", "--return", "--flush", "--command", "set -e; "+script, recording)
		close(ended)
	}()
	var answerErr error
	seen := 0
	for _, a := range answers {
		answerErr = errors.Join(answerErr, testbed.Until(running, "the prompt "+a.prompt, func() error {
			output, err := os.ReadFile(recordingPath)
			if err != nil || !strings.Contains(string(output[seen:]), a.prompt) {
				return errors.Join(err, errors.New("it has not appeared"))
			}
			seen = len(output)
			_, err = fmt.Fprintln(keyboard, a.reply(plainText(string(output))))
			return err
		}))
	}
	<-ended
	return plainText(out), errors.Join(runErr, answerErr)
}

// plainText removes the control characters of a terminal's output.
func plainText(output string) string {
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(ansi.Strip(output))
}
