package logs

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestNumbersHaveNoExponent(t *testing.T) {
	var file bytes.Buffer
	slog.New(slog.NewJSONHandler(&file, nil)).Info("copied", "bytes", 1<<34, "share", 0.25)
	const want = "copied bytes=17179869184 share=0.25"
	if got := Parse(file.Bytes(), time.Time{}).Text(); !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
