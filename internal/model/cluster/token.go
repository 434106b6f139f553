package cluster

import (
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
)

// Token is a join token, which an operator copies from the cluster to a new node.
type Token struct {
	ID        string // 16 hexadecimal digits; not secret
	Secret    string // 128 bits, hexadecimal
	Pin       [32]byte
	ClusterID string
	Role      NodeRole
	Addrs     []string // host:port of the API of members that can sign
	Expires   time.Time
}

const (
	tokenPrefix    = "pgha1_"
	tokenIDLen     = 8
	tokenSecretLen = 16
	tokenHeaderLen = 1 + tokenIDLen + tokenSecretLen + 32 + 16 + 8 + 1
	maxTokenAddrs  = 16
	maxTokenLen    = 16 << 10
)

// tokenEncoding has letters and digits only, so that a double click selects
// the whole token in any terminal.
var tokenEncoding = base32.NewEncoding("abcdefghijklmnopqrstuvwxyz234567").WithPadding(base32.NoPadding)

var tokenRoles = []NodeRole{1: RoleData, 2: RoleWitness}

// encode returns the text form: the version, the fields and a CRC-32 over both. The CRC detects any single altered character.
func (t Token) encode() (string, error) {
	id, err := hex.DecodeString(t.ID)
	if err != nil || len(id) != tokenIDLen {
		return "", fmt.Errorf("encode token: id %q is not %d hexadecimal digits", t.ID, 2*tokenIDLen)
	}
	secret, err := hex.DecodeString(t.Secret)
	if err != nil || len(secret) != tokenSecretLen {
		return "", fmt.Errorf("encode token: the secret is not %d hexadecimal digits", 2*tokenSecretLen)
	}
	cluster, err := uuid.Parse(t.ClusterID)
	if err != nil {
		return "", fmt.Errorf("encode token: cluster id: %w", err)
	}
	if err := validateTokenAddrs(t.Addrs); err != nil {
		return "", fmt.Errorf("encode token: %w", err)
	}
	role := slices.Index(tokenRoles, t.Role)
	if role <= 0 {
		return "", fmt.Errorf("encode token: %w", t.Role.validate())
	}
	b := append(make([]byte, 0, tokenHeaderLen+64), byte(role))
	b = append(b, id...)
	b = append(b, secret...)
	b = append(b, t.Pin[:]...)
	b = append(b, cluster[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(t.Expires.Unix()))
	b = append(b, byte(len(t.Addrs)))
	for _, a := range t.Addrs {
		b = append(append(b, byte(len(a))), a...)
	}
	b = binary.BigEndian.AppendUint32(b, tokenChecksum(b))
	return tokenPrefix + tokenEncoding.EncodeToString(b), nil
}

func tokenChecksum(b []byte) uint32 {
	return crc32.Update(crc32.ChecksumIEEE([]byte(tokenPrefix)), crc32.IEEETable, b)
}

// ParseToken parses the text form, ignoring surrounding white space. It returns [ErrTokenMalformed] for invalid, incomplete or
// mistyped input, and [CodeTokenVersion] for a token from another version of pgha. Errors never quote the input.
func ParseToken(s string) (Token, error) {
	s = strings.TrimSpace(s)
	if s == "" {
		return Token{}, newError(CodeTokenMalformed, "the token is empty")
	}
	version, body, ok := strings.Cut(s, "_")
	digits, isToken := strings.CutPrefix(version, "pgha")
	if !ok || !isToken {
		return Token{}, newError(CodeTokenMalformed, "this is not a pgha token: a token begins with %q (pgha token create prints one)",
			tokenPrefix)
	}
	if version+"_" != tokenPrefix {
		if n, err := strconv.ParseUint(digits, 10, 16); err == nil && n > 0 {
			return Token{}, newError(CodeTokenVersion, "the token has format version %d, but this pgha reads version 1: "+
				"install the same pgha version on both nodes", n)
		}
		return Token{}, malformedTokenError()
	}
	if len(s) > maxTokenLen {
		return Token{}, malformedTokenError()
	}
	b, err := tokenEncoding.DecodeString(body)
	// Re-encode to reject embedded line breaks and nonzero unused bits, which the decoder accepts.
	if err != nil || tokenEncoding.EncodeToString(b) != body || len(b) < tokenHeaderLen+4 {
		return Token{}, malformedTokenError()
	}
	b, sum := b[:len(b)-4], b[len(b)-4:]
	if tokenChecksum(b) != binary.BigEndian.Uint32(sum) {
		return Token{}, malformedTokenError()
	}
	return decodeToken(b)
}

func malformedTokenError() error {
	return newError(CodeTokenMalformed, "the token is incomplete or mistyped: copy it again in full, without spaces")
}

// decodeToken decodes the fields. b must have at least tokenHeaderLen bytes.
func decodeToken(b []byte) (Token, error) {
	next := func(n int) []byte {
		f := b[:n]
		b = b[n:]
		return f
	}
	var t Token
	role := int(next(1)[0])
	if role == 0 || role >= len(tokenRoles) {
		return Token{}, malformedTokenError()
	}
	t.Role = tokenRoles[role]
	t.ID = hex.EncodeToString(next(tokenIDLen))
	t.Secret = hex.EncodeToString(next(tokenSecretLen))
	t.Pin = [32]byte(next(32))
	t.ClusterID = uuid.UUID(next(16)).String()
	t.Expires = time.Unix(int64(binary.BigEndian.Uint64(next(8))), 0).UTC()
	for n := int(next(1)[0]); n > 0; n-- {
		if len(b) == 0 || len(b) < 1+int(b[0]) {
			return Token{}, malformedTokenError()
		}
		t.Addrs = append(t.Addrs, string(next(1 + int(b[0]))[1:]))
	}
	if len(b) != 0 || validateTokenAddrs(t.Addrs) != nil {
		return Token{}, malformedTokenError()
	}
	return t, nil
}

func validateTokenAddrs(addrs []string) error {
	if len(addrs) == 0 || len(addrs) > maxTokenAddrs {
		return fmt.Errorf("a token must have 1 to %d addresses, not %d", maxTokenAddrs, len(addrs))
	}
	for _, a := range addrs {
		host, port, err := net.SplitHostPort(a)
		if err != nil || len(a) > 255 {
			return fmt.Errorf("address %q is not host:port", a)
		}
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return fmt.Errorf("address %q has no port from 1 to 65535", a)
		}
		if _, err := netip.ParseAddr(host); err != nil && !dnsRE.MatchString(host) {
			return fmt.Errorf("address %q does not begin with a host name or an IP address", a)
		}
	}
	return nil
}

var (
	tokenRE        = regexp.MustCompile(`pgha[0-9]+_[a-z2-7]*`)
	continuationRE = regexp.MustCompile(`^["'\\>|\s]*[\r\n]["'\\>|\s]*([a-z2-7]+)`)
)

// FindToken extracts the token from text. It tolerates surrounding command output, JSON, quotes, and line breaks inserted by a
// mail client.
func FindToken(text string) (Token, error) {
	if len(text) > 4*maxTokenLen {
		return Token{}, newError(CodeTokenMalformed, "the input is too long for a token: use the output of pgha token create")
	}
	var found []Token
	var lastErr error
	for _, loc := range tokenRE.FindAllStringIndex(text, -1) {
		word, rest := text[loc[0]:loc[1]], text[loc[1]:]
		t, err := ParseToken(word)
		for errors.Is(err, ErrTokenMalformed) { // append lines until the checksum matches
			more := continuationRE.FindStringSubmatchIndex(rest)
			if more == nil {
				break
			}
			word, rest = word+rest[more[2]:more[3]], rest[more[1]:]
			t, err = ParseToken(word)
		}
		switch {
		case err != nil:
			lastErr = err
		case !slices.ContainsFunc(found, func(f Token) bool { return f.ID == t.ID }):
			found = append(found, t)
		}
	}
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		return Token{}, newError(CodeTokenMalformed, "the input contains %d tokens: pass only the one for this host", len(found))
	case lastErr != nil:
		return Token{}, lastErr
	}
	return ParseToken(strings.TrimSpace(text))
}
