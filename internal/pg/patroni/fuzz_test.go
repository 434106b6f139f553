package patroni

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
)

type fixedResponse struct {
	code int
	body string
}

func (f fixedResponse) RoundTrip(r *http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: f.code, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(f.body)), Request: r}, nil
}

// FuzzAnswers fuzzes the REST responses of a local or remote Patroni.
func FuzzAnswers(f *testing.F) {
	for _, s := range []fixedResponse{
		{200, `{"state":"running","role":"primary","server_version":150004,"xlog":{"location":67108960},"timeline":3,"tags":{"nofailover":true},"dcs_last_seen":1767323045,"patroni":{"version":"4.1.0"},"replication":[{"usename":"replicator","sync_state":"sync"}]}`},
		{503, `{"state":"stopped","role":"replica"}`},
		{200, `{"members":[{"name":"n1","role":"leader","lag":"unknown","port":5432,"timeline":1},{"name":"n2","role":"sync_standby","lag":0}]}`},
		{200, `{"members":[{"lag":1e400}],"dcs_last_seen":1e300}`}, {401, "no auth header received"},
		{409, ""}, {200, "null"}, {200, "[]"}, {500, "<html>"}, {99, "x"},
		{200, `{"xlog":{"location":-1}}`}, {200, `{"tags":[1]}`},
	} {
		f.Add(s.code, s.body)
	}
	f.Fuzz(func(t *testing.T, code int, body string) {
		c := NewClient("https://127.0.0.1:1", nil, "user", "password", "former")
		c.http.Transport = fixedResponse{code, body}
		ok := code >= 200 && code <= 299
		checkStatus := func(call string, err error) {
			var s *StatusError
			if !ok && (!errors.As(err, &s) || s.Code != code) && !errors.Is(err, ErrHung) && !errors.Is(err, ErrConflict) {
				t.Errorf("%s: an answer of status %d gives %v", call, code, err)
			}
		}
		_, err := c.Status(t.Context())
		checkStatus("status", err)
		checkStatus("liveness", c.Liveness(t.Context()))
		checkStatus("patch", c.PatchConfig(t.Context(), map[string]any{"ttl": 60}))
	})
}

func FuzzParseView(f *testing.F) {
	for _, kv := range [][2]string{
		{KeyInitialize, "7391234567890123456"}, {KeyLeader, "n1"},
		{KeyConfig, `{"ttl":60,"slots":{"n1":{"type":"physical"}},"pause":true}`},
		{KeySync, `{"leader":"n1","sync_standby":"n2,n3","quorum":1}`}, {KeyStatus, `{"optime":67108960,"slots":{"n2":1}}`},
		{KeyHistory, `[[1,67108960,"no recovery target specified","2026-01-02T03:04:05","n2"]]`}, {KeyFailover, `{"leader":"n1"}`},
		{KeyMembers + "n1", `{"conn_url":"postgres://10.0.0.1:5432/postgres","api_url":"https://10.0.0.1:8008/patroni","state":"running","role":"master","version":"3.0.2","xlog_location":1,"timeline":1,"tags":{"nosync":true},"pending_restart":true,"pause":true}`},
		{KeyHistory, `[[1]]`}, {KeyHistory, `[["x",-1,null]]`}, {KeyConfig, "null"}, {KeyConfig, `[]`}, {KeyMembers, `{}`}, {"", ""},
	} {
		f.Add(kv[0], []byte(kv[1]))
	}
	cfg := sampleConfig()
	f.Fuzz(func(t *testing.T, key string, value []byte) {
		v, _ := ParseView("main", []KV{{Key: Prefix("main") + key, Value: value, ModRevision: 1}})
		if v.ModRevisions[key] != 1 {
			t.Errorf("the key %q was not seen", key)
		}
		// An operator can put arbitrary values into the dynamic configuration.
		DynamicPatch(v.Config, cfg, "gone")
	})
}

func FuzzText(f *testing.F) {
	for _, s := range []string{
		"", "2026-01-02 03:04:05,678 INFO: no action. I am (n1), the leader with the lock",
		"Traceback (most recent call last):", "4.1.0", "3.0.2", "patroni 4.0",
		"hostssl all app 10.0.0.0/8 scram-sha-256", `hostssl "all" all samenet cert map=x`, "host all all all trust",
		"\x00", "local all all peer # x", "hostssl all all 10.0.0.1 255.0.0.0 md5",
	} {
		f.Add(s)
	}
	f.Fuzz(func(_ *testing.T, s string) {
		ParseLogLine(s)
		_, _ = ParseVersion(s)
		_, _ = ParseHBARule(s)
	})
}
