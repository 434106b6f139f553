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

	"pgha/internal/lab/testbed"
)

// Terminal is a terminal with a pgha command in it, as an operator sees it.
type Terminal struct {
	screen *vt.SafeEmulator
	pty    *os.File
	cmd    *exec.Cmd
}

// Terminal runs a pgha command on a host in a terminal of 80 by 24, and ends it with
// the test.
func (r *Cluster) Terminal(t *testing.T, host string, args ...string) *Terminal {
	t.Helper()
	master, tty, err := pty.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer tty.Close()
	if err := pty.Setsize(master, &pty.Winsize{Rows: 24, Cols: 80}); err != nil {
		t.Fatal(err)
	}
	term := &Terminal{screen: vt.NewSafeEmulator(80, 24), pty: master, cmd: r.Host(host).Command(t.Context(), r.bin, args...)}
	term.cmd.Stdin, term.cmd.Stdout, term.cmd.Stderr = tty, tty, tty
	term.cmd.Env = append(term.cmd.Env, "TERM=xterm-256color")
	if err := term.cmd.Start(); err != nil {
		t.Fatal(errors.Join(err, master.Close()))
	}
	// Both end with the terminal.
	go func() { _, _ = io.Copy(term.screen, master) }()
	go func() { _, _ = io.Copy(master, term.screen) }() // what a terminal answers when it is asked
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

// Screen is what can be read now.
func (term *Terminal) Screen() string { return ansi.Strip(term.screen.Render()) }

// Shows waits until all words can be read.
func (term *Terminal) Shows(t *testing.T, words ...string) {
	t.Helper()
	err := testbed.Until(Within(t, Wait), "the screen to show "+strings.Join(words, ", "), func() error {
		now := term.Screen()
		for _, w := range words {
			if !strings.Contains(now, w) {
				return errors.New("it shows\n" + now)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Ends waits for the command's end.
func (term *Terminal) Ends(t *testing.T) {
	t.Helper()
	if err := term.cmd.Wait(); err != nil {
		t.Errorf("%v; the screen shows\n%s", err, term.Screen())
	}
}
