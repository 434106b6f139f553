package cluster

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"time"
	"unicode"
)

// SharedSecret is a random string that an operator distributes to hosts before the cluster exists. It replaces a join token and
// authenticates both sides.
type SharedSecret struct {
	ID    string // token ID; not secret
	token string // the token's secret
	key   []byte // HMAC key; cannot be derived from the token's secret
}

// A shared secret must be long and varied, because an observed HMAC allows unlimited offline guessing.
const (
	minSharedSecretLen = 32
	maxSharedSecretLen = 4096
	minDistinctChars   = 10
)

// GenerateSharedSecret returns a random alphanumeric string for [ParseSharedSecret].
func GenerateSharedSecret() (string, error) { return randomBase62(43) }

// nonSecretPatterns match text that a failed provisioning step or an editor leaves in a secret file. The patterns are narrow,
// because a random secret may contain any punctuation.
var nonSecretPatterns = []struct {
	pattern *regexp.Regexp
	problem string
}{
	{regexp.MustCompile(`^#.*\s|\s#`), "a comment, which would become part of the secret"},
	{
		regexp.MustCompile(`^(\$\(.*\)|\x60.*\s.*\x60|\$[A-Z0-9_]+|%\w+%|<[\w -]+>|<%.*%>)$`),
		"an unexpanded command or placeholder, which can be guessed",
	},
	{
		regexp.MustCompile(`(?i)^(@Microsoft\.KeyVault\(|arn:aws|[a-z+]{2,}://|/(run|etc|var)/|\$ANSIBLE_VAULT;|ENC\[)`),
		"an unresolved reference to a secret, which others may know",
	},
	{
		regexp.MustCompile(`(?i)(^|[\s"])(error|warning|fatal|usage|traceback)[\s:"]|(permission|access) denied|not found|no such file|<html`),
		"an error message, which can be guessed",
	},
}

// ParseSharedSecret parses the contents of a secret file, ignoring all white space and surrounding quotes. It rejects guessable
// secrets. Errors never quote the input.
func ParseSharedSecret(text string) (SharedSecret, error) {
	for _, rule := range nonSecretPatterns {
		if rule.pattern.MatchString(strings.Trim(text, "\"' \t\r\n")) {
			return SharedSecret{}, newError(CodeTokenMalformed,
				"the file contains %s: store only the secret, such as the output of pgha token generate", rule.problem)
		}
	}
	return ParseUsedSharedSecret(text)
}

// ParseUsedSharedSecret parses a secret that a node was already set up with. Unlike [ParseSharedSecret], it accepts every text
// that earlier versions accepted.
func ParseUsedSharedSecret(text string) (SharedSecret, error) {
	text = strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) {
			return -1 // tools wrap long lines
		}
		return r
	}, text)
	if n := len(text); n > 2 && text[0] == text[n-1] && (text[0] == '"' || text[0] == '\'') {
		text = text[1 : n-1]
	}
	distinct := map[rune]bool{}
	for _, r := range text {
		distinct[r] = true
	}
	const remedy = "pgha token generate creates a strong secret"
	switch {
	case text == "":
		return SharedSecret{}, newError(CodeTokenMalformed, "the secret is empty: %s", remedy)
	case strings.HasPrefix(text, tokenPrefix):
		return SharedSecret{}, newError(CodeTokenMalformed, "this is a join token, not a shared secret: "+
			"pass it to pgha join --token-file")
	case strings.HasPrefix(text, "${") || strings.HasPrefix(text, "{{"):
		return SharedSecret{}, newError(CodeTokenMalformed, "this is a placeholder, not a secret: the template was not filled in")
	case len(text) < minSharedSecretLen:
		return SharedSecret{}, newError(CodeTokenMalformed, "the secret is too short: it has %d characters and needs %d: %s",
			len(text), minSharedSecretLen, remedy)
	case len(text) > maxSharedSecretLen:
		return SharedSecret{}, newError(CodeTokenMalformed, "the secret is too long: the maximum is %d characters: %s",
			maxSharedSecretLen, remedy)
	case len(distinct) < minDistinctChars:
		return SharedSecret{}, newError(CodeTokenMalformed,
			"the secret can be guessed: it has only %d different characters and needs %d: %s", len(distinct), minDistinctChars, remedy)
	}
	var s SharedSecret
	for _, part := range []struct {
		label string
		size  int
		set   func([]byte)
	}{
		{"id", tokenIDLen, func(b []byte) { s.ID = hex.EncodeToString(b) }},
		{"token", tokenSecretLen, func(b []byte) { s.token = hex.EncodeToString(b) }},
		{"proof", sha256.Size, func(b []byte) { s.key = b }},
	} {
		b, err := hkdf.Key(sha256.New, []byte(text), nil, "pgha shared secret "+part.label, part.size)
		if err != nil {
			return SharedSecret{}, fmt.Errorf("derive keys: %w", err)
		}
		part.set(b)
	}
	return s, nil
}

// Statement is a host's description of itself, authenticated with a shared secret.
type Statement struct {
	Node string `json:"node"`
	// ClusterID is empty for a host that is waiting for the cluster's bootstrap.
	ClusterID string `json:"cluster_id,omitempty"`
	// Role and Expires describe the token derived from the secret.
	Role    NodeRole  `json:"role,omitempty"`
	Expires time.Time `json:"expires,omitzero"`
	// Plan identifies the cluster that a waiting host expects.
	Plan string `json:"plan,omitempty"`
}

// SignedStatement is a Statement with its HMAC.
type SignedStatement struct {
	Text []byte `json:"text"` // the signed JSON of a Statement
	MAC  []byte `json:"mac"`
}

// nonceLen is the length of the random challenge that prevents replay, in bytes.
const nonceLen = 32

func newNonce() ([]byte, error) {
	nonce := make([]byte, nonceLen)
	_, err := rand.Read(nonce)
	return nonce, err
}

// statementMAC binds a statement to the nonce and to the CA of the TLS connection. A man in the middle has a different CA and so
// cannot relay it.
func statementMAC(key, nonce []byte, pin [32]byte, text []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("pgha hello"))
	mac.Write(nonce)
	mac.Write(pin[:])
	mac.Write(text)
	return mac.Sum(nil)
}

func signStatement(key, nonce []byte, pin [32]byte, stmt Statement) (*SignedStatement, error) {
	text, err := json.Marshal(stmt)
	if err != nil {
		return nil, fmt.Errorf("encode statement: %w", err)
	}
	return &SignedStatement{Text: text, MAC: statementMAC(key, nonce, pin, text)}, nil
}

// verifyStatement returns the statement if its HMAC is valid.
func (s SharedSecret) verifyStatement(signed SignedStatement, nonce []byte, pin [32]byte) (stmt Statement, ok bool) {
	if !hmac.Equal(signed.MAC, statementMAC(s.key, nonce, pin, signed.Text)) {
		return stmt, false
	}
	return stmt, json.Unmarshal(signed.Text, &stmt) == nil
}

// SharedToken is the stored form of the token derived from a shared secret. It reveals no secret.
type SharedToken struct {
	ID      string    `json:"id"`
	Hash    []byte    `json:"hash"`
	Sealed  []byte    `json:"sealed"` // the encrypted HMAC key
	Role    NodeRole  `json:"role"`
	Uses    int       `json:"uses"`
	Expires time.Time `json:"expires"`
}

// Token derives the join token for a node role. The HMAC key is encrypted, so that a witness cannot read it.
func (s SharedSecret) Token(key SealingKey, clusterID string, spec TokenSpec, now time.Time) (SharedToken, error) {
	if err := spec.normalize(); err != nil {
		return SharedToken{}, err
	}
	encrypted, err := Encrypt(key, clusterID, dirTokens+s.ID, s.key)
	if err != nil {
		return SharedToken{}, err
	}
	hash := sha256.Sum256([]byte(s.token))
	return SharedToken{ID: s.ID, Hash: hash[:], Sealed: encrypted, Role: spec.Role, Uses: spec.Uses,
		Expires: now.Add(spec.TTL).UTC().Truncate(time.Second)}, nil
}
