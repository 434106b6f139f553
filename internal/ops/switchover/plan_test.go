package switchover

import (
	"log/slog"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

func TestPlanPause(t *testing.T) {
	n := node.New(config.Paths{}, config.File{}, config.State{}, slog.New(slog.DiscardHandler), node.Host{})
	for pause, warning := range map[bool]string{true: "a crashed PostgreSQL is not started again", false: ""} {
		p, err := planPause(t.Context(), n, api.PauseRequest{Pause: pause})
		if err != nil || !strings.Contains(p.Warning, warning) || (warning == "") != (p.Warning == "") {
			t.Errorf("pause %t: warning %q, %v; want %q", pause, p.Warning, err, warning)
		}
	}
}
