package notify

import (
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/ops"
)

func TestRejectedPasswordPausesTarget(t *testing.T) {
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer receiver.Close()
	message := api.Notification{ID: "1", At: tuesday}
	post := func(url string) outcome { return send(t.Context(), api.NotifyTarget{URL: url}, message) }
	login := &mailSession{command: "AUTH"}
	for name, c := range map[string]struct {
		result outcome
		pause  time.Duration
	}{
		"wrong SMTP password":   {login.explain(&textproto.Error{Code: 535}), ops.RejectedLoginPause},
		"temporary SMTP error":  {login.explain(&textproto.Error{Code: 454}), firstRetry},
		"wrong HTTP password":   {post(strings.Replace(receiver.URL, "//", "//user:wrong@", 1)), ops.RejectedLoginPause},
		"HTTP without password": {post(receiver.URL), firstRetry},
	} {
		var q queue
		q.add(tuesday, message)
		q.finish(message.ID, c.result, tuesday)
		if pause := q.retryAt.Sub(tuesday); pause != c.pause || len(q.Messages) != 1 {
			t.Errorf("%s: %d messages wait for %s, want one and %s", name, len(q.Messages), pause, c.pause)
		}
	}
}
