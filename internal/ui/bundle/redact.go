package bundle

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/pgbackrest"
)

const redactedText = "[redacted]"

// secretPattern recognizes a secret by its form. Only the first group of a match is kept.
type secretPattern struct {
	hints []string // lowercase; lines with none of these are skipped
	*regexp.Regexp
}

var secretPatterns = []secretPattern{
	{[]string{"pgha1_"}, regexp.MustCompile(`()\bpgha1_[a-zA-Z0-9]+`)}, // join tokens
	// PostgreSQL's verifiers
	{[]string{"scram-sha-256$"}, regexp.MustCompile(`()\bSCRAM-SHA-256\$[^\s"']+`)},
	{[]string{"$2", "$5$", "$6$", "$y$", "$argon2"}, regexp.MustCompile(`()\$(?:2[aby]|5|6|y|argon2id?)\$[^\s"']{12,}`)}, // password hashes
	{[]string{"://"}, regexp.MustCompile(`(\w://[^\s:/@]*:)[^\s@/]+@`)},
	{[]string{"basic ", "bearer "}, regexp.MustCompile(`(?i)(\b(?:basic|bearer) )[a-z0-9+/_=.-]{12,}`)},
	// name: value and name=value, in files, JSON and messages; PASSWORD 'x' in SQL.
	{[]string{"passw", "passphrase", "secret", "token"}, regexp.MustCompile(
		`(?i)((?:password|passwd|passphrase|secrets?|token)["']?\s*[:=]\s*)(?:"(?:[^"\\]|\\.)*"|'[^']*'|[^\s,;&"'{}\[\]]+)`)},
	{[]string{"password"}, regexp.MustCompile(`(?i)(\bpassword\s+)(?:E?'[^']*'?)`)},
	// Repository keys in WAL archive commands: environment variables, options and URLs.
	{[]string{"secret", "access", "_key=", "-key=", "cipher", "sig=", "--"}, regexp.MustCompile(
		`(?i)((?:[\w-]*(?:secret|access[-_]?key|(?:account|storage)[-_]?key|cipher-pass)[\w-]*|(?:[?&]|\\u0026)sig)=|--[\w-]*(?:secret|key|pass|token)[\w-]*\s+)(?:\\*"[^"]*"|'[^']*'|[^\s,;&"'{}\[\]]+)`)},
}

// privateKeyPattern spans several lines.
var privateKeyPattern = regexp.MustCompile(`(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(?:-----END [A-Z ]*PRIVATE KEY-----|\z)`)

// redactor removes secrets from text.
type redactor struct{ known [][]byte }

// newRedactor returns a redactor that also removes the given passwords, in plain, base64 and basic-auth form. passwords maps each
// password to its user.
func newRedactor(passwords map[string]string) *redactor {
	r := &redactor{}
	for password, user := range passwords {
		if len(password) < 8 {
			continue // would match ordinary words
		}
		basic := base64.StdEncoding.EncodeToString([]byte(user + ":" + password))
		r.known = append(r.known, []byte(password), []byte(basic), []byte(base64.StdEncoding.EncodeToString([]byte(password))))
	}
	return r
}

func (r *redactor) redact(text []byte) []byte {
	for _, k := range r.known {
		text = bytes.ReplaceAll(text, k, []byte(redactedText))
	}
	if bytes.Contains(text, []byte("PRIVATE KEY")) {
		text = privateKeyPattern.ReplaceAllLiteral(text, []byte(redactedText))
	}
	out := make([]byte, 0, len(text))
	for line := range bytes.Lines(text) {
		lower := bytes.ToLower(line)
		for _, s := range secretPatterns {
			if slices.ContainsFunc(s.hints, func(h string) bool { return bytes.Contains(lower, []byte(h)) }) {
				line = s.ReplaceAll(line, []byte("${1}"+redactedText))
			}
		}
		out = append(out, line...)
	}
	return out
}

// loadSecrets returns the secrets stored on this host, each mapped to its user, for redaction.
func loadSecrets(p config.Paths) (map[string]string, error) {
	out := map[string]string{}
	state, err := config.LoadState(p)
	if err != nil {
		return nil, err
	}
	if state.Role != cluster.RoleData {
		return out, nil
	}
	key, err := cluster.LoadSealingKey(p.SealingKey())
	if err != nil {
		return nil, err
	}
	if text, err := os.ReadFile(p.SealingKey()); err == nil {
		out[strings.TrimSpace(string(text))] = ""
	}
	out[base64.StdEncoding.EncodeToString(key[:])] = ""
	configs, _ := filepath.Glob(p.BackupConf() + "*") // includes former repositories; the pattern is valid
	for _, file := range configs {
		text, _ := os.ReadFile(file) // may just have been deleted
		for _, secret := range pgbackrest.ExtractSecrets(string(text)) {
			out[secret] = ""
		}
	}
	encrypted, err := os.ReadFile(p.Secrets())
	if errors.Is(err, fs.ErrNotExist) {
		return out, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read secrets: %w", err)
	}
	s, err := cluster.DecryptSecrets(key, state.ClusterID, encrypted)
	if err != nil {
		return nil, fmt.Errorf("open secrets: %w", err)
	}
	out[s.StatsPage] = cluster.StatsPageUser
	for _, password := range append(s.Former[:], s.PatroniREST) {
		out[password] = cluster.PatroniRESTUser
	}
	delete(out, "")
	return out, nil
}
