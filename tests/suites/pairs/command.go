package pairs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
)

// command is a pgha command that runs in the background.
type command struct {
	name       string
	cmd        *exec.Cmd
	outputPath string
	exited     chan struct{}
	err        error // final once exited is closed
}

// start starts a command, and logs its output when the test ends.
func (s *Suite) start(t *testing.T, host string, args ...string) *command {
	t.Helper()
	line := append([]string{"--default-signal=HUP", s.Binary()}, args...) // the tests may run under nohup
	c := &command{
		name: "pgha " + strings.Join(args, " ") + " on " + host, cmd: s.Host(host).Command(t.Context(), "env", line...),
		outputPath: filepath.Join(t.TempDir(), "output"), exited: make(chan struct{}),
	}
	out, err := os.Create(c.outputPath)
	clustertest.Must(t, err)
	defer out.Close()
	c.cmd.Stdout, c.cmd.Stderr = out, out
	clustertest.Must(t, c.cmd.Start())
	go func() {
		c.err = c.cmd.Wait()
		close(c.exited)
	}()
	t.Cleanup(func() {
		<-c.exited
		t.Logf("%s (%s):\n%s", c.name, c.cmd.ProcessState, c.output())
	})
	return c
}

func (c *command) output() string {
	text, _ := os.ReadFile(c.outputPath) // start has created the file
	return string(text)
}

func (c *command) hasExited() bool {
	select {
	case <-c.exited:
		return true
	default:
		return false
	}
}

// await waits for a condition that must come before the command's exit.
func (c *command) await(t *testing.T, desc string, ok func() bool) {
	t.Helper()
	clustertest.AwaitTrue(t, desc, func() bool { return ok() || c.hasExited() })
	if c.hasExited() {
		t.Fatalf("%s exited before %s", c.name, desc)
	}
}

func (c *command) wait(t *testing.T) error {
	t.Helper()
	clustertest.AwaitTrue(t, "the exit of "+c.name, c.hasExited)
	return c.err
}
