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

// A restart takes no arguments, but its body must still be a JSON object. Only read-only tasks accept an empty body.
func TestTaskRequiresJSONObject(t *testing.T) {
	n := openTestDaemon(t)
	call := func(e node.Endpoint, task, body string) (int, string) {
		method, path, _ := strings.Cut(e.Pattern, " ")
		r := httptest.NewRequestWithContext(t.Context(), method, path, strings.NewReader(body))
		r.SetPathValue("task", task)
		w := httptest.NewRecorder()
		e.Handler(w, r)
		return w.Code, w.Body.String()
	}
	for _, e := range []node.Endpoint{n.TaskEndpoint(), programs.TrySettingsTask.Endpoint(n.Node, node.DataMembers)} {
		for _, body := range []string{"", "[1]", `"x"`, "1", "["} {
			if code, response := call(e, restart.RestartTask.Name, body); code != http.StatusBadRequest ||
				!strings.Contains(response, "cannot be read") {
				t.Errorf("%s %q: %d %s", e.Pattern, body, code, response)
			}
		}
	}
	for _, body := range []string{"", "{"} {
		if code, response := call(programs.SettingsStateTask.Endpoint(n.Node, node.DataMembers), "", body); code != http.StatusOK {
			t.Errorf("the settings, asked with %q: %d %s", body, code, response)
		}
	}
}
