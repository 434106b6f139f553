//go:build integration || full

package daemon

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops/restart"
)

// TestTaskNeedsAnObject: a restart reads nothing of its request, and is not to be had by
// one that is none. Only what is merely looked at is had by an empty one.
func TestTaskNeedsAnObject(t *testing.T) {
	n := opened(t)
	ask := func(e node.Endpoint, task, body string) (int, string) {
		method, path, _ := strings.Cut(e.Pattern, " ")
		r := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
		r.SetPathValue("task", task)
		w := httptest.NewRecorder()
		e.Serve(w, r)
		return w.Code, w.Body.String()
	}
	for _, e := range []node.Endpoint{n.TaskEndpoint(), programs.TrySettingsTask.Endpoint(n.Node, node.DataMembers)} {
		for _, body := range []string{"", "[1]", `"x"`, "1", "["} {
			if code, said := ask(e, restart.RestartTask.Name, body); code != http.StatusBadRequest || !strings.Contains(said, "cannot be read") {
				t.Errorf("%s %q: %d %s", e.Pattern, body, code, said)
			}
		}
	}
	for _, body := range []string{"", "{"} {
		if code, said := ask(programs.SettingsStateTask.Endpoint(n.Node, node.DataMembers), "", body); code != http.StatusOK {
			t.Errorf("the settings, asked with %q: %d %s", body, code, said)
		}
	}
}
