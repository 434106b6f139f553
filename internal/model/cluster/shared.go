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

// SharedSecret is a random text that an operator has given to hosts before there was a
// cluster. It stands for a join token, and both sides prove by it who they are.
type SharedSecret struct {
	ID    string // of the token; not secret
	token string // the token's secret
	key   []byte // makes proofs; nothing made with the token's secret can be one
}

// What makes a text long and mixed enough: whoever sees a proof can try guesses on it for as
// long as he likes.
const (
	minSharedText  = 32
	maxSharedText  = 4096
	minSharedSigns = 10
)

// NewSharedText makes a text for [ParseSharedSecret], of letters and digits.
func NewSharedText() (string, error) { return randomBase62(43) }

// notSecrets match text that a failed provisioning step or an editor leaves in a secret file.
// The patterns are narrow, because a random secret may contain any punctuation.
var notSecrets = []struct {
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

// ParseSharedSecret takes the text as it is in a file: white space in and around it does not
// count, nor do quotes around it. What could be guessed is refused. Nothing of the text is
// repeated in the error.
func ParseSharedSecret(text string) (SharedSecret, error) {
	for _, not := range notSecrets {
		if not.pattern.MatchString(strings.Trim(text, "\"' \t\r\n")) {
			return SharedSecret{}, refuse(CodeTokenMalformed,
				"the file contains %s: store only the secret, such as the output of pgha token generate", not.problem)
		}
	}
	return ParseUsedSharedSecret(text)
}

// ParseUsedSharedSecret parses a secret that a node was already set up with. Unlike [ParseSharedSecret], it accepts every text
// that earlier versions accepted.
func ParseUsedSharedSecret(text string) (SharedSecret, error) {
	text = strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) {
			return -1 // programs fold long lines
		}
		return r
	}, text)
	if n := len(text); n > 2 && text[0] == text[n-1] && (text[0] == '"' || text[0] == '\'') {
		text = text[1 : n-1]
	}
	signs := map[rune]bool{}
	for _, r := range text {
		signs[r] = true
	}
	const remedy = "pgha token generate makes a good one"
	switch {
	case text == "":
		return SharedSecret{}, refuse(CodeTokenMalformed, "the secret is empty: %s", remedy)
	case strings.HasPrefix(text, tokenPrefix):
		return SharedSecret{}, refuse(CodeTokenMalformed, "this is a join token and no shared secret: pgha join --token-file takes it")
	case strings.HasPrefix(text, "${") || strings.HasPrefix(text, "{{"):
		return SharedSecret{}, refuse(CodeTokenMalformed, "this is the place for a secret, and the template was not filled in")
	case len(text) < minSharedText:
		return SharedSecret{}, refuse(CodeTokenMalformed, "the secret is too short: it has %d characters and needs %d: %s", len(text), minSharedText, remedy)
	case len(text) > maxSharedText:
		return SharedSecret{}, refuse(CodeTokenMalformed, "the secret is too long: it may have %d characters: %s", maxSharedText, remedy)
	case len(signs) < minSharedSigns:
		return SharedSecret{}, refuse(CodeTokenMalformed, "the secret can be guessed: it has only %d different characters and needs %d: %s", len(signs), minSharedSigns, remedy)
	}
	var s SharedSecret
	for _, part := range []struct {
		label string
		size  int
		into  func([]byte)
	}{
		{"id", tokenIDLen, func(b []byte) { s.ID = hex.EncodeToString(b) }},
		{"token", tokenSecret, func(b []byte) { s.token = hex.EncodeToString(b) }},
		{"proof", sha256.Size, func(b []byte) { s.key = b }},
	} {
		b, err := hkdf.Key(sha256.New, []byte(text), nil, "pgha shared secret "+part.label, part.size)
		if err != nil {
			return SharedSecret{}, fmt.Errorf("derive keys: %w", err)
		}
		part.into(b)
	}
	return s, nil
}

// Statement is what a host says to who knows a shared secret, and what nobody else can say.
type Statement struct {
	Node string `json:"node"`
	// ClusterID is that of a member's cluster; "" is a host that waits for one to begin.
	ClusterID string `json:"cluster_id,omitempty"`
	// Role and Expires are those of the token that the secret stands for.
	Role    NodeRole  `json:"role,omitempty"`
	Expires time.Time `json:"expires,omitzero"`
	// Plan tells which cluster a waiting host waits for.
	Plan string `json:"plan,omitempty"`
}

// Sworn is a statement with its proof.
type Sworn struct {
	Text []byte `json:"text"` // the JSON of a Statement, as it was proved
	MAC  []byte `json:"mac"`
}

// nonceLen is how many random bytes a question has, so that no former answer fits it.
const nonceLen = 32

func newNonce() ([]byte, error) {
	nonce := make([]byte, nonceLen)
	_, err := rand.Read(nonce)
	return nonce, err
}

// proof binds a statement to a question, and to the CA of the connection that it goes over:
// who passes it on has another CA.
func proof(key, nonce []byte, pin [32]byte, text []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte("pgha hello"))
	mac.Write(nonce)
	mac.Write(pin[:])
	mac.Write(text)
	return mac.Sum(nil)
}

func swear(key, nonce []byte, pin [32]byte, said Statement) (*Sworn, error) {
	text, err := json.Marshal(said)
	if err != nil {
		return nil, fmt.Errorf("encode statement: %w", err)
	}
	return &Sworn{Text: text, MAC: proof(key, nonce, pin, text)}, nil
}

// read returns the statement if its proof holds.
func (s SharedSecret) read(sworn Sworn, nonce []byte, pin [32]byte) (said Statement, ok bool) {
	if !hmac.Equal(sworn.MAC, proof(s.key, nonce, pin, sworn.Text)) {
		return said, false
	}
	return said, json.Unmarshal(sworn.Text, &said) == nil
}

// SharedToken is the token that a secret stands for, as the cluster keeps it: nothing in it
// is secret.
type SharedToken struct {
	ID      string    `json:"id"`
	Hash    []byte    `json:"hash"`
	Sealed  []byte    `json:"sealed"` // the key for proofs
	Role    NodeRole  `json:"role"`
	Uses    int       `json:"uses"`
	Expires time.Time `json:"expires"`
}

// Token makes the token for nodes of a role. A witness cannot open what the key seals.
func (s SharedSecret) Token(key SealingKey, clusterID string, spec TokenSpec, now time.Time) (SharedToken, error) {
	if err := spec.complete(); err != nil {
		return SharedToken{}, err
	}
	sealed, err := Seal(key, clusterID, dirTokens+s.ID, s.key)
	if err != nil {
		return SharedToken{}, err
	}
	hash := sha256.Sum256([]byte(s.token))
	return SharedToken{ID: s.ID, Hash: hash[:], Sealed: sealed, Role: spec.Role, Uses: spec.Uses, Expires: now.Add(spec.TTL).UTC().Truncate(time.Second)}, nil
}
