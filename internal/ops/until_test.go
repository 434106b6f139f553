package ops

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestUntil(t *testing.T) {
	var said []string
	tell := &Teller{Tell: func(format string, args ...any) { said = append(said, fmt.Sprintf(format, args...)) }}
	looks := []string{"for n1", "for n1", "", "for n2", "for n2"}
	i := 0
	err := Until(t.Context(), tell, time.Millisecond, "restart", func(context.Context) (string, bool, error) {
		i++
		return looks[min(i, len(looks))-1], i > len(looks), nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"waiting for n1", "waiting for n2"}, said); diff != "" {
		t.Error(diff)
	}

	late := errors.New("not within 1m")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(late)
	err = Until(ctx, tell, time.Minute, "restart", func(context.Context) (string, bool, error) { return "", false, nil })
	if !errors.Is(err, late) || !strings.HasPrefix(err.Error(), "restart: ") {
		t.Errorf("out of time: %v", err)
	}
	failed := errors.New("failed")
	if err := Until(t.Context(), tell, time.Minute, "restart", func(context.Context) (string, bool, error) { return "", false, failed }); !errors.Is(err, failed) {
		t.Errorf("a look that fails: %v", err)
	}
}
