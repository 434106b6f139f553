package pace

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/must"
)

const (
	writerVariable         = "PGHA_TEST_PIPE_WRITER"
	messages, messageBytes = 20, 300_000
)

// TestMain can act like pgBackRest's worker, which answers each request with one write and ignores its length.
func TestMain(m *testing.M) {
	if os.Getenv(writerVariable) == "" {
		os.Exit(m.Run())
	}
	for request := make([]byte, 1); ; {
		if _, err := os.Stdin.Read(request); err != nil {
			os.Exit(0)
		}
		if n, _ := unix.Write(1, make([]byte, messageBytes)); n != messageBytes {
			os.Exit(1)
		}
	}
}

func TestStopCutsNoWriteShort(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe")
	cmd.Env = []string{writerVariable + "=1", "GODEBUG=asyncpreemptoff=1"} // Go's own signals would cut the write short too
	requests, inErr := cmd.StdinPipe()
	answers, outErr := cmd.StdoutPipe()
	must.Succeed(t, errors.Join(inErr, outErr, cmd.Start()))
	p := programs{roots: []int{cmd.Process.Pid}}
	defer p.remove(cmd.Process.Pid)
	transfer := func(_ int64, err error) { must.Succeed(t, err) }
	for range messages {
		_, err := requests.Write([]byte{0})
		must.Succeed(t, err)
		transfer(io.CopyN(io.Discard, answers, 1))
		p.stop() // in the middle of the answer
		p.resume()
		transfer(io.CopyN(io.Discard, answers, messageBytes-1))
	}
	p.stop()
	awaitStopped(t, cmd.Process.Pid, true)
	p.resume()
	must.Succeed(t, errors.Join(requests.Close(), cmd.Wait()))
}
