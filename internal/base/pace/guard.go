package pace

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"time"
)

// guardScript continues the processes of the last line when its input ends.
const guardScript = `while read -r line; do pids=$line; done; [ -z "$pids" ] || kill -CONT $pids`

// guard is a process that continues the stopped programs if this one dies. A stopped pgBackRest would hold its lock forever.
type guard struct {
	input *os.File // nil while no guard runs
}

// protect replaces the list of processes, and starts the guard if necessary.
func (g *guard) protect(pids []int) error {
	if g.input == nil {
		if err := g.start(); err != nil {
			return err
		}
	}
	err := g.send(strings.Trim(fmt.Sprint(pids), "[]"))
	if err != nil { // the next call starts another
		g.close()
	}
	return err
}

func (g *guard) start() error {
	reader, writer, err := os.Pipe()
	if err != nil {
		return err
	}
	defer func() { _ = reader.Close() }()
	attr := &os.ProcAttr{Dir: "/", Env: []string{}, Files: []*os.File{reader}, Sys: &syscall.SysProcAttr{Setsid: true}}
	process, err := os.StartProcess("/bin/sh", []string{"sh", "-c", guardScript}, attr)
	if err != nil {
		return errors.Join(err, writer.Close())
	}
	go func() { _, _ = process.Wait() }()
	g.input = writer
	return nil
}

func (g *guard) send(line string) error {
	_ = g.input.SetWriteDeadline(time.Now().Add(time.Second)) // every pipe supports it
	_, err := fmt.Fprintln(g.input, line)
	return err
}

func (g *guard) close() {
	if g.input != nil {
		_ = g.send("") // a surplus SIGCONT is harmless
		_ = g.input.Close()
		g.input = nil
	}
}
