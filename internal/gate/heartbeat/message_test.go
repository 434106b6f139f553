package heartbeat

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestPacketAuthentication(t *testing.T) {
	secret := []byte("of n2")
	key := DeriveKey(secret, "n1")
	want := message{ID: 7, Rev: 40, TTL: 600 * time.Millisecond, Owner: "n3"}
	good, err := signPacket(key, "n1", want)
	if err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		key    []byte
		change func(p []byte) []byte
		ok     bool
	}{
		"as it was sent":         {key, func(p []byte) []byte { return p }, true},
		"of another member":      {DeriveKey(secret, "n3"), func(p []byte) []byte { return p }, false},
		"to another member":      {DeriveKey([]byte("of w"), "n1"), func(p []byte) []byte { return p }, false},
		"without a key":          {nil, func(p []byte) []byte { return p }, false},
		"another code":           {key, func(p []byte) []byte { p[0]++; return p }, false},
		"another name":           {key, func(p []byte) []byte { p[macSize+2]++; return p }, false},
		"another text":           {key, func(p []byte) []byte { p[len(p)-3]++; return p }, false},
		"a name that is too big": {key, func(p []byte) []byte { p[macSize] = 200; return p }, false},
		"cut off":                {key, func(p []byte) []byte { return p[:macSize+2] }, false},
		"nothing":                {key, func([]byte) []byte { return nil }, false},
	} {
		t.Run(name, func(t *testing.T) {
			p := tc.change(append([]byte(nil), good...))
			from, err := parseSender(p)
			var m message
			if err == nil {
				m, err = verifyPacket(tc.key, p, from)
			}
			if (err == nil) != tc.ok || tc.ok && (from != "n1" || m != want) {
				t.Errorf("read %+v of %q, error %v", m, from, err)
			}
		})
	}
}

func TestParseLogLine(t *testing.T) {
	var b strings.Builder
	NewLogger(&b).Warn("a record is closed", "revision", 7)
	for line, want := range map[string]struct {
		level slog.Level
		text  string
	}{
		strings.TrimSpace(b.String()): {slog.LevelWarn, `"a record is closed" revision=7`},
		"panic: oh":                   {slog.LevelWarn, "panic: oh"},
		"":                            {slog.LevelWarn, ""},
	} {
		if level, text := ParseLogLine(line); level != want.level || text != want.text {
			t.Errorf("%q is %s %q, want %s %q", line, level, text, want.level, want.text)
		}
	}
}

// FuzzMessage checks that arbitrary packets are rejected without a panic.
func FuzzMessage(f *testing.F) {
	key := DeriveKey([]byte("secret"), "n1")
	p, err := signPacket(key, "n1", message{ID: 1})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(p)
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, p []byte) {
		from, err := parseSender(p)
		if err != nil {
			return
		}
		if m, err := verifyPacket(key, p, from); err == nil {
			if again, err := signPacket(key, from, m); err != nil || len(again) == 0 {
				t.Errorf("%+v cannot be sent again: %v", m, err)
			}
		}
	})
}
