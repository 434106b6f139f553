package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// Limits of tokens.
const (
	DefaultTokenTTL = 24 * time.Hour
	MinTokenTTL     = time.Minute
	MaxTokenTTL     = 7 * 24 * time.Hour
	MaxTokenUses    = 20

	// maxWrongSecrets is how many wrong secrets lock a token.
	maxWrongSecrets = 10
	// tokenRetention is how long a token stays listed after it is used up, expires or is revoked.
	tokenRetention = 24 * time.Hour
)

// TokenSpec describes a token to create.
type TokenSpec struct {
	Role NodeRole
	Name string        // when set, only a node of this name may use it
	TTL  time.Duration // 0: DefaultTokenTTL
	Uses int           // 0 means 1
	// Replaces names a permanently lost member, which is removed when a node joins with the token to take its place.
	Replaces string
	// Site is the site of the new node, "" for DefaultSite.
	Site string
}

func (s *TokenSpec) normalize() error {
	if err := s.Role.validate(); err != nil {
		return err
	}
	if s.Name != "" {
		if err := ValidateNodeName(s.Name); err != nil {
			return err
		}
	}
	if s.Site == DefaultSite {
		s.Site = ""
	}
	if err := ValidateName("site name", s.Site); err != nil && s.Site != "" {
		return err
	}
	s.TTL = cmp.Or(s.TTL, DefaultTokenTTL)
	if s.TTL < MinTokenTTL || s.TTL > MaxTokenTTL {
		return fmt.Errorf("a token's lifetime must be %s to %s, not %s", MinTokenTTL, MaxTokenTTL, s.TTL)
	}
	s.Uses = cmp.Or(s.Uses, 1)
	if s.Uses < 1 || s.Uses > MaxTokenUses {
		return fmt.Errorf("a token must have 1 to %d uses, not %d", MaxTokenUses, s.Uses)
	}
	if s.Name != "" && s.Uses > 1 {
		return fmt.Errorf("a token for a single node (%s) cannot have %d uses", s.Name, s.Uses)
	}
	if s.Replaces != "" && s.Uses > 1 {
		return fmt.Errorf("a token that replaces a single node (%s) cannot have %d uses", s.Replaces, s.Uses)
	}
	return nil
}

// TokenState says whether a token can be used.
type TokenState string

// The states of a token.
const (
	TokenValid   TokenState = "valid"
	TokenUsed    TokenState = "used"
	TokenExpired TokenState = "expired"
	TokenRevoked TokenState = "revoked"
	TokenLocked  TokenState = "locked" // after too many wrong secrets
)

// TokenInfo describes a token without its secret.
type TokenInfo struct {
	ID           string     `json:"id"`
	Role         NodeRole   `json:"role"`
	Name         string     `json:"name,omitempty"`
	Replaces     string     `json:"replaces,omitempty"`
	Site         string     `json:"site,omitempty"`
	State        TokenState `json:"state"`
	CreatedAt    time.Time  `json:"created_at"`
	CreatedBy    string     `json:"created_by"`
	Expires      time.Time  `json:"expires"`
	UsesLeft     int        `json:"uses_left"`
	UsedBy       []string   `json:"used_by,omitempty"`
	WrongSecrets int        `json:"wrong_secrets,omitempty"`
	// Shared means that the token is derived from a [SharedSecret].
	Shared bool `json:"shared,omitempty"`
}

type tokenUse struct {
	Name string    `json:"name"`
	At   time.Time `json:"at"`
}

// tokenRecord is the representation of a token in etcd.
type tokenRecord struct {
	ID        string     `json:"id"`
	Hash      []byte     `json:"hash"` // SHA-256 of the secret's text
	Role      NodeRole   `json:"role"`
	Name      string     `json:"name,omitempty"`
	Replaces  string     `json:"replaces,omitempty"`
	Site      string     `json:"site,omitempty"`
	CreatedAt time.Time  `json:"created_at"`
	CreatedBy string     `json:"created_by"`
	Expires   time.Time  `json:"expires"`
	Uses      int        `json:"uses"`
	UsedBy    []tokenUse `json:"used_by,omitempty"`
	Wrong     int        `json:"wrong,omitempty"`
	RevokedAt *time.Time `json:"revoked_at,omitempty"`
	// Sealed is the encrypted HMAC key of a [SharedSecret]. Other tokens have none.
	Sealed []byte `json:"sealed,omitempty"`
	// Proof is an HMAC that proves that a data node created the token.
	Proof []byte `json:"proof,omitempty"`

	rev int64
}

func (r tokenRecord) matches(secret string) bool {
	sum := sha256.Sum256([]byte(secret))
	return subtle.ConstantTimeCompare(sum[:], r.Hash) == 1
}

func (r tokenRecord) state(now time.Time) TokenState {
	switch {
	case r.RevokedAt != nil:
		return TokenRevoked
	case r.Wrong >= maxWrongSecrets:
		return TokenLocked
	case len(r.UsedBy) >= r.Uses:
		return TokenUsed
	case !now.Before(r.Expires), r.isPostdated(now):
		return TokenExpired
	default:
		return TokenValid
	}
}

// isPostdated reports whether the token was created under a fast clock, and would admit nodes for much longer than any token may.
func (r tokenRecord) isPostdated(now time.Time) bool {
	return r.Expires.Sub(now) > MaxTokenTTL+24*time.Hour
}

// isPurgeable reports whether tokenRetention has elapsed. Until then, a used token may be needed to retry a join.
func (r tokenRecord) isPurgeable(now time.Time) bool {
	invalidSince := r.Expires
	if n := len(r.UsedBy); n > 0 && n >= r.Uses {
		invalidSince = r.UsedBy[n-1].At
	}
	if r.RevokedAt != nil {
		invalidSince = *r.RevokedAt
	}
	return now.Sub(invalidSince) > tokenRetention || r.isPostdated(now)
}

func (r tokenRecord) info(now time.Time) TokenInfo {
	i := TokenInfo{
		ID: r.ID, Role: r.Role, Name: r.Name, Replaces: r.Replaces, State: r.state(now), CreatedAt: r.CreatedAt, CreatedBy: r.CreatedBy,
		Expires: r.Expires, UsesLeft: max(0, r.Uses-len(r.UsedBy)), WrongSecrets: r.Wrong, Shared: len(r.Sealed) > 0, Site: r.Site,
	}
	for _, u := range r.UsedBy {
		i.UsedBy = append(i.UsedBy, u.Name)
	}
	return i
}

// CreateToken creates a token that holds the CA's pin and addrs, the API addresses (host:port) of members that can sign, that is,
// data nodes. It returns the token and its text form. The secret cannot be retrieved later, because only its hash is stored.
func (s *Store) CreateToken(
	ctx context.Context, spec TokenSpec, pin [32]byte, addrs []string, createdBy string, now time.Time,
) (Token, string, error) {
	if err := spec.normalize(); err != nil {
		return Token{}, "", fmt.Errorf("create token: %w", err)
	}
	if s.sealingKey == nil {
		return Token{}, "", newError(CodeCannotSign, "a witness cannot create tokens: run this on a data node")
	}
	if err := s.PurgeTokens(ctx, now); err != nil {
		return Token{}, "", fmt.Errorf("create token: %w", err)
	}
	raw := make([]byte, tokenIDLen+tokenSecretLen)
	if _, err := rand.Read(raw); err != nil {
		return Token{}, "", fmt.Errorf("create token: %w", err)
	}
	t := Token{
		ID: hex.EncodeToString(raw[:tokenIDLen]), Secret: hex.EncodeToString(raw[tokenIDLen:]), Pin: pin,
		ClusterID: s.id, Role: spec.Role, Addrs: slices.Clone(addrs), Expires: now.Add(spec.TTL).UTC().Truncate(time.Second),
	}
	text, err := t.encode()
	if err != nil {
		return Token{}, "", fmt.Errorf("create token: %w", err)
	}
	hash := sha256.Sum256([]byte(t.Secret))
	rec := tokenRecord{
		ID: t.ID, Hash: hash[:], Role: spec.Role, Name: spec.Name, Replaces: spec.Replaces, Site: spec.Site,
		CreatedAt: normalizeTime(now), CreatedBy: createdBy,
		Expires: t.Expires, Uses: spec.Uses,
	}
	rec.Proof, err = s.sealingKey.sign(s.id, macKindToken, rec.signedFields())
	if err != nil {
		return Token{}, "", fmt.Errorf("create token: %w", err)
	}
	if err := s.put(ctx, s.tokenKey(t.ID), rec, 0); err != nil {
		return Token{}, "", fmt.Errorf("create token: %w", err)
	}
	return t, text, nil
}

// PutSharedToken stores the token of a [SharedSecret], unless it already exists.
func (s *Store) PutSharedToken(ctx context.Context, t SharedToken, createdBy string, now time.Time) error {
	if s.sealingKey == nil {
		return newError(CodeCannotSign, "a witness cannot create tokens")
	}
	rec := tokenRecord{
		ID: t.ID, Hash: t.Hash, Sealed: t.Sealed, Role: t.Role, CreatedAt: normalizeTime(now),
		CreatedBy: createdBy, Expires: t.Expires, Uses: t.Uses,
	}
	var err error
	rec.Proof, err = s.sealingKey.sign(s.id, macKindToken, rec.signedFields())
	if err == nil {
		err = s.put(ctx, s.tokenKey(t.ID), rec, 0)
	}
	if err != nil && !isCode(err, CodeConflict) {
		return fmt.Errorf("create the token for a shared secret: %w", err)
	}
	return nil
}

func (r *Reader) tokenRecords(ctx context.Context) ([]tokenRecord, error) {
	resp, err := r.r.Get(ctx, r.key(dirTokens), clientv3.WithPrefix())
	if err != nil {
		return nil, fmt.Errorf("read tokens: %w", err)
	}
	out, err := decodeValues[tokenRecord](resp.Kvs)
	if err != nil {
		return nil, fmt.Errorf("read tokens: %w", err)
	}
	for i, kv := range resp.Kvs {
		out[i].rev = kv.ModRevision
	}
	slices.SortFunc(out, func(a, b tokenRecord) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return out, nil
}

// Tokens lists the tokens in creation order, including tokens that became invalid within the last day.
func (r *Reader) Tokens(ctx context.Context) ([]TokenInfo, error) {
	recs, err := r.tokenRecords(ctx)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	out := make([]TokenInfo, 0, len(recs))
	for _, record := range recs {
		out = append(out, record.info(now))
	}
	return out, nil
}

// RevokeToken revokes a token, or returns [CodeNoToken] for an unknown id. It is idempotent. Nodes that joined with the token stay members.
func (s *Store) RevokeToken(ctx context.Context, id string) error {
	return s.updateToken(ctx, id, func(r *tokenRecord) bool {
		if r.RevokedAt != nil {
			return false
		}
		at := normalizeTime(time.Now())
		r.RevokedAt = &at
		return true
	})
}

// RevokeNodeTokens revokes the tokens that could readmit or replace a node: tokens bound to its name, tokens that replace it, and
// the token that it joined with. It skips exceptID, if set, and returns the number revoked.
func (s *Store) RevokeNodeTokens(ctx context.Context, name, joinTokenID, exceptID string) (int, error) {
	recs, err := s.tokenRecords(ctx)
	if err != nil {
		return 0, fmt.Errorf("revoke tokens of %s: %w", name, err)
	}
	now, revoked := time.Now(), 0
	for _, r := range recs {
		related := r.Name == name || r.Replaces == name || r.ID == joinTokenID
		state := r.state(now) // an expired token may be valid by another clock
		if !related || r.ID == exceptID || state != TokenValid && state != TokenExpired {
			continue
		}
		if err := s.RevokeToken(ctx, r.ID); err != nil {
			return revoked, fmt.Errorf("revoke tokens of %s: %w", name, err)
		}
		if state == TokenValid {
			revoked++
		}
	}
	return revoked, nil
}

// recordWrongSecret counts a wrong secret. The tenth locks the token.
func (s *Store) recordWrongSecret(ctx context.Context, id string) error {
	return s.updateToken(ctx, id, func(r *tokenRecord) bool {
		if r.Wrong >= maxWrongSecrets {
			return false
		}
		r.Wrong++
		return true
	})
}

// updateToken applies change to a token and retries on conflicts. Nothing is written if change returns false.
func (s *Store) updateToken(ctx context.Context, id string, change func(*tokenRecord) bool) error {
	for {
		var r tokenRecord
		rev, ok, err := s.get(ctx, s.tokenKey(id), &r)
		if err != nil {
			return fmt.Errorf("update token %s: %w", id, err)
		}
		if !ok {
			return newError(CodeNoToken, "there is no token %q: pgha token list shows all tokens", id)
		}
		if !change(&r) {
			return nil
		}
		err = s.put(ctx, s.tokenKey(id), r, rev)
		if err == nil {
			return nil
		}
		if !isCode(err, CodeConflict) {
			return fmt.Errorf("update token %s: %w", id, err)
		}
	}
}

// PurgeTokens deletes the tokens that became invalid more than a day ago, and those that a fast clock has dated far ahead.
func (s *Store) PurgeTokens(ctx context.Context, now time.Time) error {
	recs, err := s.tokenRecords(ctx)
	if err != nil {
		return fmt.Errorf("purge tokens: %w", err)
	}
	for _, r := range recs {
		if !r.isPurgeable(now) {
			continue
		}
		key := s.tokenKey(r.ID)
		if _, err := s.c.Txn(ctx).
			If(clientv3.Compare(clientv3.ModRevision(key), "=", r.rev)).
			Then(clientv3.OpDelete(key)).
			Commit(); err != nil {
			return fmt.Errorf("purge token %s: %w", r.ID, err)
		}
	}
	return nil
}
