package clustertest

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/charmbracelet/x/ansi"
	"github.com/charmbracelet/x/vt"
	"github.com/creack/pty"

	"pgha/tests/kit/testbed"
)

// Terminal is an emulated terminal that runs a pgha command.
type Terminal struct {
	screen *vt.SafeEmulator
	pty    *os.File
	cmd    *exec.Cmd
}

// Terminal runs a pgha command on a host in an 80x24 terminal until the test ends.
func (c *Cluster) Terminal(t *testing.T, host string, args ...string) *Terminal {
	t.Helper()
	master, tty, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer tty.Close()
	if err := pty.Setsize(master, &pty.Winsize{Rows: 24, Cols: 80}); err != nil {
		t.Fatal(err)
	}
	term := &Terminal{screen: vt.NewSafeEmulator(80, 24), pty: master, cmd: c.Host(host).Command(t.Context(), c.bin, args...)}
	term.cmd.Stdin, term.cmd.Stdout, term.cmd.Stderr = tty, tty, tty
	term.cmd.Env = append(term.cmd.Env, "TERM=xterm-256color")
	if err := term.cmd.Start(); err != nil {
		t.Fatal(errors.Join(err, master.Close()))
	}
	// Both goroutines exit when the terminal is closed.
	go func() { _, _ = io.Copy(term.screen, master) }()
	go func() { _, _ = io.Copy(master, term.screen) }() // replies to terminal queries
	t.Cleanup(func() {
		_ = master.Close()
		if answers, ok := term.screen.InputPipe().(io.Closer); ok {
			_ = answers.Close()
		}
	})
	return term
}

// Type presses keys.
func (term *Terminal) Type(t *testing.T, keys string) {
	t.Helper()
	if _, err := term.pty.WriteString(keys); err != nil {
		t.Fatal(err)
	}
}

// Screen returns the visible text.
func (term *Terminal) Screen() string { return ansi.Strip(term.screen.Render()) }

// AwaitText waits until the screen shows each string in wants.
func (term *Terminal) AwaitText(t *testing.T, wants ...string) {
	t.Helper()
	err := testbed.Until(Within(t, Timeout), "the screen to show "+strings.Join(wants, ", "), func() error {
		screen := term.Screen()
		for _, w := range wants {
			if !strings.Contains(screen, w) {
				return errors.New("it shows\n" + screen)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// AwaitExit waits for the command to exit successfully.
func (term *Terminal) AwaitExit(t *testing.T) {
	t.Helper()
	if err := term.cmd.Wait(); err != nil {
		t.Errorf("%v; the screen shows\n%s", err, term.Screen())
	}
}
