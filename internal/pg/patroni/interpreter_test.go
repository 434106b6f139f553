package patroni

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestInterpreterRejectsBinary(t *testing.T) {
	bin := filepath.Join(t.TempDir(), "patroni")
	if err := os.WriteFile(bin, []byte("\x7fELF"), 0o755); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Interpreter(bin); err == nil || !strings.Contains(err.Error(), "not a script") {
		t.Fatalf("got %v", err)
	}
}
