package web

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// bit is a piece of a sentence; a command is set apart, to be copied.
type bit struct {
	Text    string
	Command bool
}

// commands are those that advice names, each with the words that may follow it.
var commands = map[string][]string{
	"pgha cert": {"list", "renew", "ca"}, "pgha config": {"set", "show", "history"}, "pgha doctor": nil, "pgha events": nil, "pgha failover": nil,
	"pgha firewall": {"show", "confirm", "cancel", "apply", "allow"}, "pgha join": nil, "pgha logs": {"pgha", "etcd", "patroni", "postgres", "haproxy"},
	"pgha maintenance": {"enter", "leave"}, "pgha member": {"list", "remove", "replace"}, "pgha psql": nil, "pgha recover": {"quorum"}, "pgha reinit": nil,
	"pgha reload": nil, "pgha reset": nil, "pgha restart": nil, "pgha resume": nil, "pgha rotate": {"ca", "passwords"}, "pgha snapshot": {"list", "restore"},
	"pgha status": nil, "pgha switchover": nil, "pgha token": {"create", "list", "revoke"}, "pgha upgrade": {"postgres"},
	"rm -r": nil, "systemctl start": {"pgha"}, "systemctl status": {"pgha"}, "systemctl restart": {"pgha"}, "journalctl -u": {"pgha"},
}

// bits sets the commands in a sentence apart. names are the cluster's members,
// which commands take.
func bits(text string, names []string) []bit {
	var out []bit
	plain := 0 // where the text begins that is in no bit yet
	for at := 0; at < len(text); {
		n := commandAt(text, at, names)
		if n == 0 {
			at++
			continue
		}
		if at > plain {
			out = append(out, bit{Text: text[plain:at]})
		}
		out = append(out, bit{Text: text[at : at+n], Command: true})
		at += n
		plain = at
	}
	if plain < len(text) {
		out = append(out, bit{Text: text[plain:]})
	}
	return out
}

// commandAt returns the length of the command that begins at a place; 0 for none.
func commandAt(text string, at int, names []string) int {
	if at > 0 && !strings.ContainsRune(" (", rune(text[at-1])) {
		return 0
	}
	rest := text[at:]
	first, after, ok := strings.Cut(rest, " ")
	if !ok {
		return 0
	}
	second, more := word(after)
	follow, known := commands[first+" "+second]
	if !known {
		return 0
	}
	n := len(first) + 1 + len(second)
	for more {
		if end := quoted(rest[n+1:]); end > 0 {
			n += 1 + end
			more = strings.HasPrefix(rest[n:], " ")
			continue
		}
		next, again := word(rest[n+1:])
		if !strings.HasPrefix(next, "-") && !strings.HasPrefix(next, "/") && !slices.Contains(follow, next) && !slices.Contains(names, next) || next == "" {
			break
		}
		n += 1 + len(next)
		more = again
	}
	return n
}

// quoted returns the length of an argument in quotes with which a text begins; 0 for
// none.
func quoted(text string) int {
	if text == "" || text[0] != '\'' && text[0] != '"' {
		return 0
	}
	if end := strings.IndexByte(text[1:], text[0]); end >= 0 {
		return end + 2
	}
	return 0
}

// word cuts the first word of a text from its punctuation; more says that the
// sentence goes on with a space.
func word(text string) (w string, more bool) {
	end := strings.IndexAny(text, " ,;:)")
	if end < 0 {
		return strings.TrimRight(text, "."), false
	}
	return text[:end], text[end] == ' '
}

// seconds writes a short duration for people, as 0.4 s or 12 s.
func seconds(d time.Duration) string {
	switch {
	case d < 0:
		return "0 s"
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return fmt.Sprintf("%.0f s", d.Seconds())
}

// milliseconds writes a phase of a failover, as 240 ms or 2.3 s.
func milliseconds(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", d.Milliseconds())
	}
	return seconds(d)
}

// short cuts a name for the picture, whose text cannot wrap.
func short(s string, most int) string {
	r := []rune(s)
	if len(r) <= most {
		return s
	}
	return string(r[:most-1]) + "…"
}

// days writes how long a certificate lasts yet.
func days(d time.Duration) string {
	switch n := int(d.Hours() / 24); {
	case d <= 0:
		return "expired"
	case n == 0:
		return "less than a day"
	case n == 1:
		return "1 day"
	default:
		return fmt.Sprintf("%d days", n)
	}
}
