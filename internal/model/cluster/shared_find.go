package cluster

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"slices"

	"pgha/internal/model/pki"
)

// Seen is what a host has shown to who asked it with a shared secret.
type Seen struct {
	Hello
	Pin [32]byte // of the CA that it belongs to
	// Proven is what it says of itself if it knows the secret; nil: it does not.
	Proven *Statement
}

// Ask asks the host at addr (host:port of its API) who it is. Nothing of the secret is sent.
// An answer that was proved over another connection is [ErrPinMismatch].
func (s SharedSecret) Ask(ctx context.Context, addr string, opts JoinOptions) (Seen, error) {
	nonce, err := newNonce()
	if err != nil {
		return Seen{}, fmt.Errorf("ask %s: %w", addr, err)
	}
	var seen Seen
	var clusterID string
	c, done := newClient(pki.UnpinnedConfig(func(pin [32]byte, id string) { seen.Pin, clusterID = pin, id }), opts.Dial)
	defer done()
	if err := call(ctx, c, http.MethodGet, addr, PathHello+"?id="+s.ID+"&nonce="+hex.EncodeToString(nonce), nil, &seen.Hello); err != nil {
		return seen, err
	}
	if seen.Said == nil {
		return seen, nil
	}
	said, ok := s.read(*seen.Said, nonce, seen.Pin)
	if !ok || said.ClusterID != "" && said.ClusterID != clusterID {
		return seen, refuse(CodePinMismatch, "%s does not prove that it knows the secret: there is someone in the middle; nothing was sent", addr)
	}
	seen.Proven = &said
	return seen, nil
}

// FindToken finds a member that knows the secret among addrs, and makes the token for [Join] of
// what it has proved. With opts.Patient it waits for one.
func (s SharedSecret) FindToken(ctx context.Context, role NodeRole, addrs []string, opts JoinOptions) (Token, error) {
	var t Token
	var mends []Code
	if opts.Patient { // the first node has the token once it accepts writes
		mends = []Code{CodeTokenUnknown, CodeUnavailable, CodeCannotSign}
	}
	err := opts.persist(ctx, mends, func() (err error) {
		t, err = s.findOnce(ctx, role, addrs, opts)
		return err
	})
	return t, err
}

func (s SharedSecret) findOnce(ctx context.Context, role NodeRole, addrs []string, opts JoinOptions) (Token, error) {
	var failed []attempt
	for _, addr := range addrs {
		seen, err := s.Ask(ctx, addr, opts)
		if err == nil && seen.Proven != nil && seen.Proven.ClusterID != "" {
			return s.tokenOf(seen, role, addr, addrs)
		}
		var e *Error
		switch {
		case err == nil && seen.Proven != nil:
			e = refuse(CodeTokenUnknown, "%s waits for the cluster itself", seen.Node)
		case err == nil && !seen.Signs:
			e = refuse(CodeCannotSign, "%s is a witness and cannot take members in", seen.Node)
		case err == nil:
			e = refuse(CodeTokenUnknown, "%s (cluster %s) does not know this secret yet, or not any more; where it runs for long already: pgha token create there", seen.Node, seen.ClusterName)
		case ctx.Err() != nil || !errors.As(err, &e):
			return Token{}, err
		}
		failed = append(failed, attempt{addr, e})
	}
	return Token{}, summary(failed)
}

// tokenOf is the token that a member has proved, with the address of that one first.
func (s SharedSecret) tokenOf(seen Seen, role NodeRole, addr string, addrs []string) (Token, error) {
	if p := seen.Proven; p.Role != role {
		return Token{}, refuse(CodeTokenRole, "this secret is for a %s node, and this host is to be a %s node: give it the other one, or leave --witness as it has to be", p.Role, role)
	}
	others := slices.DeleteFunc(slices.Clone(addrs), func(a string) bool { return a == addr })
	return Token{
		ID: s.ID, Secret: s.token, Pin: seen.Pin, ClusterID: seen.Proven.ClusterID, Role: role, Expires: seen.Proven.Expires,
		Addrs: append([]string{addr}, others...),
	}, nil
}
