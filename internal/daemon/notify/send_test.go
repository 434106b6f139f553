package notify

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"mime"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"pgha/api"
)

func TestFormatsKeepText(t *testing.T) {
	m := newMessage(api.Status{}, kindTest, api.SeverityNote, "ü\r\nBcc: x", `<!channel> "[a](b)"`, strings.Repeat("ü", maxText))
	if strings.ContainsAny(m.Title, "\r\n") || len(m.Text) > 4096 || !utf8.ValidString(m.Text) {
		t.Fatalf("%+v", m)
	}
	for kind, want := range map[string]string{
		api.NotifySlack: `lt;!channel`, api.NotifyTeams: `\"[a](b)\"","type":"TextRun"`, api.NotifyNtfy: m.Text,
		api.NotifyWebhook: `"kind":"test"`,
	} {
		req, err := newRequest(t.Context(), api.NotifyTarget{Kind: kind, URL: "http://127.0.0.1/"}, m)
		if err != nil {
			t.Fatal(err)
		}
		body, _ := io.ReadAll(req.Body)
		title, _ := new(mime.WordDecoder).DecodeHeader(req.Header.Get("Title"))
		if !strings.Contains(string(body), want) || kind == api.NotifyNtfy && title != m.Title {
			t.Errorf("%s: %q %.300s", kind, title, body)
		}
	}
}

func TestSendOutcomes(t *testing.T) {
	ctx, giveUp := context.WithCancel(t.Context())
	defer giveUp()
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		code, err := strconv.Atoi(r.URL.RawQuery)
		if err != nil {
			giveUp()
			<-r.Context().Done()
			return
		}
		w.Header().Set("Location", "/?200")
		http.Error(w, r.URL.Path, code)
	}))
	defer receiver.Close()
	private := httptest.NewTLSServer(http.NotFoundHandler())
	defer private.Close()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Proxy-Authorization") == "" {
			w.WriteHeader(http.StatusProxyAuthRequired)
		}
	}))
	defer proxy.Close()
	base := receiver.URL + "/SECRET?"
	for _, c := range []struct {
		url, proxy, want string
		limited          bool
	}{
		{base + "202", "", "", false},
		{base + "500", "", "500", false},
		{base + "302", "", "302", false},
		{base + "400", "", "400", true},
		{private.URL + "/SECRET", "", "unknown CA", false},
		{private.URL + "/SECRET", proxy.URL, "proxy answered 407", false},
		{base + "500", strings.Replace(proxy.URL, "//", "//user:SECRET@", 1), "", false},
		{base + "never", "", "connection failed", true},
	} {
		got := send(ctx, api.NotifyTarget{Kind: api.NotifyWebhook, URL: c.url, Proxy: c.proxy}, api.Notification{})
		if (got.failure == "") != (c.want == "") || !strings.Contains(got.failure, c.want) || got.limited != c.limited ||
			strings.Contains(got.failure, "SECRET") {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

func TestQueueLimits(t *testing.T) {
	var q queue
	for i := range maxQueued + 1 {
		q.add(tuesday, api.Notification{ID: fmt.Sprint(i), At: tuesday})
	}
	for _, c := range []struct {
		id     string
		result outcome
		head   string
	}{
		{"0", outcome{}, "1"}, // deleted during its attempt
		{"1", outcome{failure: "500"}, "1"},
		{"1", outcome{failure: "500"}, "1"},
		{"1", outcome{failure: "timeout", limited: true}, "1"},
		{"1", outcome{failure: "timeout", limited: true}, "2"},
		{"2", outcome{}, "3"},
	} {
		q.finish(c.id, c.result, tuesday)
		if q.add(tuesday); q.Messages[0].Message.ID != c.head || q.retryAt.After(tuesday) != (c.result.failure != "") {
			t.Fatalf("%+v: the head is %s, due at %s", c, q.Messages[0].Message.ID, q.retryAt)
		}
	}
	if q.add(tuesday.Add(2 * day)); len(q.Messages) > 0 {
		t.Error("old messages remain")
	}
}

func TestValidateRandomURLs(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{"SECRET", ":", "/", "@", "%", "\n", " ", "[", "?", "ü", "\x00", "80"}
	for range 2000 {
		target := api.NotifyTarget{Name: "a", Kind: api.NotifySlack, URL: "https://"}
		for range random.IntN(6) {
			target.URL += parts[random.IntN(len(parts))]
		}
		err := Validate(target)
		_, buildErr := newRequest(t.Context(), target, api.Notification{})
		if err == nil && buildErr != nil || strings.Contains(fmt.Sprint(err), "SECRET") {
			t.Fatalf("%q: %v, %v", target.URL, err, buildErr)
		}
	}
}

func TestValidateMail(t *testing.T) {
	for want, edit := range map[string]func(*api.MailTarget){
		"<nil>":       func(*api.MailTarget) {},
		"HOST:PORT":   func(m *api.MailTarget) { m.Server = "host" },
		"--to needs":  func(m *api.MailTarget) { m.To[0] += "\r\nBcc: c@example.com" },
		"unencrypted": func(m *api.MailTarget) { m.TLS = tlsNone },
		"or neither":  func(m *api.MailTarget) { m.User = "" },
	} {
		m := api.MailTarget{Server: "host:587", From: "a@example.com", To: []string{"b@example.com"}, User: "u", Password: "p"}
		edit(&m)
		if err := Validate(api.NotifyTarget{Name: "a", Kind: api.NotifyMail, Mail: &m}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
