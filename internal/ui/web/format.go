package web

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"
)

// textSpan is a piece of a sentence. Commands are highlighted for copying.
type textSpan struct {
	Text    string
	Command bool
}

// knownCommands maps the commands that appear in advice to their possible arguments.
var knownCommands = map[string][]string{
	"pgha backup": {"on", "off", "now", "list", "check", "key"},
	"pgha cert":   {"list", "renew", "ca"}, "pgha config": {"set", "unset", "show", "history"},
	"pgha doctor": {"explain"}, "pgha events": nil, "pgha failover": nil,
	"pgha firewall": {"show", "confirm", "cancel", "apply", "allow"}, "pgha join": nil,
	"pgha logs":        {"pgha", "etcd", "patroni", "postgres", "haproxy", "pgbouncer"},
	"pgha maintenance": {"enter", "leave"}, "pgha member": {"list", "remove", "replace"},
	"pgha psql": nil, "pgha recover": {"quorum", "data"}, "pgha reinit": nil,
	"pgha reload": nil, "pgha reset": nil, "pgha restart": nil, "pgha resume": nil,
	"pgha rotate": {"ca", "passwords"}, "pgha snapshot": {"list", "restore"},
	"pgha status": nil, "pgha switchover": nil, "pgha token": {"create", "list", "revoke"}, "pgha upgrade": {"postgres"},
	"pgha collation": {"refresh", "reindex"},
	"pgha db":        {"drop", "list", "url"}, "pgha help": nil, "pgha import": nil, "pgha init": nil,
	"pgha reboot": nil, "pgha restore": {"undo"}, "pgha site": {"move"}, "pgha top": nil,
	"pgha updates": {"acknowledge", "cancel"}, "pgha user": {"create", "list", "passwd"},
	"apt install": nil, "chronyc makestep": nil, "systemctl stop": {"pgha", "postgresql"},
	"rm -r": nil, "systemctl start": {"pgha"}, "systemctl status": {"pgha"},
	"systemctl restart": {"pgha", "systemd-timesyncd"}, "journalctl -u": {"pgha"},
}

// takesName lists the words of a command that any name may follow.
var takesName = []string{"help", "explain", "unset", "drop", "passwd", "install", "-d"}

// argumentPattern matches the words that are not prose: flags, paths, numbers, placeholders and settings.
var argumentPattern = regexp.MustCompile(`^[-/\d]|^[A-Z]+$|\w[_.]\w|=`)

// splitCommands splits text into plain and command spans. names are the member names, which count as arguments.
func splitCommands(text string, names []string) []textSpan {
	var out []textSpan
	start := 0 // start of the pending plain span
	for pos := 0; pos < len(text); {
		n := commandLenAt(text, pos, names)
		if n == 0 {
			pos++
			continue
		}
		if pos > start {
			out = append(out, textSpan{Text: text[start:pos]})
		}
		out = append(out, textSpan{Text: text[pos : pos+n], Command: true})
		pos += n
		start = pos
	}
	if start < len(text) {
		out = append(out, textSpan{Text: text[start:]})
	}
	return out
}

// commandLenAt returns the length of the command at pos, or 0.
func commandLenAt(text string, pos int, names []string) int {
	if pos > 0 && !strings.ContainsRune(" (", rune(text[pos-1])) {
		return 0
	}
	rest := text[pos:]
	first, after, ok := strings.Cut(rest, " ")
	if !ok {
		return 0
	}
	second, more := firstWord(after)
	args, known := knownCommands[first+" "+second]
	if !known {
		return 0
	}
	n := len(first) + 1 + len(second)
	for previous := second; more; {
		if end := quotedLen(rest[n+1:]); end > 0 {
			n += 1 + end
			previous, more = "", strings.HasPrefix(rest[n:], " ")
			continue
		}
		next, hasMore := firstWord(rest[n+1:])
		isName := slices.Contains(takesName, previous) || slices.Contains(names, next)
		if next == "" || !isName && !slices.Contains(args, next) && !argumentPattern.MatchString(next) {
			break
		}
		n += 1 + len(next)
		previous, more = next, hasMore
	}
	return n
}

// quotedLen returns the length of the quoted argument that text starts with, or 0.
func quotedLen(text string) int {
	if text == "" || text[0] != '\'' && text[0] != '"' {
		return 0
	}
	if end := strings.IndexByte(text[1:], text[0]); end >= 0 {
		return end + 2
	}
	return 0
}

// firstWord returns the first word without punctuation, and whether a space follows.
func firstWord(text string) (w string, more bool) {
	end := strings.IndexAny(text, " ,;:)")
	if end < 0 {
		return strings.TrimRight(text, "."), false
	}
	return text[:end], text[end] == ' '
}

// formatSeconds formats a short duration, such as 0.4 s or 12 s.
func formatSeconds(d time.Duration) string {
	switch {
	case d < 0:
		return "0 s"
	case d < 10*time.Second:
		return fmt.Sprintf("%.1f s", d.Seconds())
	}
	return fmt.Sprintf("%.0f s", d.Seconds())
}

// formatMillis formats the duration of a failover phase, such as 240 ms or 2.3 s.
func formatMillis(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%d ms", d.Milliseconds())
	}
	return formatSeconds(d)
}

// truncate shortens a name for the diagram, where text cannot wrap.
func truncate(s string, limit int) string {
	r := []rune(s)
	if len(r) <= limit {
		return s
	}
	return string(r[:limit-1]) + "…"
}

// formatDaysLeft formats a certificate's remaining validity.
func formatDaysLeft(d time.Duration) string {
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
