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

// ProbeResult is a host's response to [SharedSecret.Probe].
type ProbeResult struct {
	Hello
	Pin [32]byte // pin of the host's CA
	// Verified is the host's authenticated statement, or nil if the host does not know the secret.
	Verified *Statement
}

// Probe requests the identity of the host whose API is at addr (host:port), without sending the secret. It returns
// [CodePinMismatch] if the response was signed for another connection.
func (s SharedSecret) Probe(ctx context.Context, addr string, opts JoinOptions) (ProbeResult, error) {
	nonce, err := newNonce()
	if err != nil {
		return ProbeResult{}, fmt.Errorf("probe %s: %w", addr, err)
	}
	var result ProbeResult
	var clusterID string
	c, done := newClient(pki.UnpinnedConfig(func(pin [32]byte, id string) { result.Pin, clusterID = pin, id }), opts.Dial)
	defer done()
	if err := doRequest(ctx, c, http.MethodGet, addr, PathHello+"?id="+s.ID+"&nonce="+hex.EncodeToString(nonce),
		nil, &result.Hello); err != nil {
		return result, err
	}
	if result.Statement == nil {
		return result, nil
	}
	stmt, ok := s.verifyStatement(*result.Statement, nonce, result.Pin)
	if !ok || stmt.ClusterID != "" && stmt.ClusterID != clusterID {
		return result, newError(CodePinMismatch, "%s could not prove that it knows the secret: possible man-in-the-middle attack; "+
			"nothing was sent", addr)
	}
	result.Verified = &stmt
	return result, nil
}

// FindToken searches addrs for a member that knows the secret, and builds a token for [Join] from its verified statement. With
// opts.WaitForCluster it waits for such a member.
func (s SharedSecret) FindToken(ctx context.Context, role NodeRole, addrs []string, opts JoinOptions) (Token, error) {
	var t Token
	var retryable []Code
	if opts.WaitForCluster { // the first node has the token once it accepts writes
		retryable = []Code{CodeTokenUnknown, CodeUnavailable, CodeCannotSign}
	}
	err := opts.retry(ctx, retryable, func() (err error) {
		t, err = s.findTokenOnce(ctx, role, addrs, opts)
		return err
	})
	return t, err
}

func (s SharedSecret) findTokenOnce(ctx context.Context, role NodeRole, addrs []string, opts JoinOptions) (Token, error) {
	var failed []failedAttempt
	for _, addr := range addrs {
		result, err := s.Probe(ctx, addr, opts)
		if err == nil && result.Verified != nil && result.Verified.ClusterID != "" {
			return s.tokenFromProbe(result, role, addr, addrs)
		}
		var e *Error
		switch {
		case err == nil && result.Verified != nil:
			e = newError(CodeTokenUnknown, "%s is also waiting for the cluster", result.Node)
		case err == nil && !result.CanSign:
			e = newError(CodeCannotSign, "%s is a witness and cannot admit members", result.Node)
		case err == nil:
			e = newError(CodeTokenUnknown, "%s (cluster %s) does not know this secret yet, or no longer accepts it; "+
				"if the cluster is not new, run pgha token create on that node",
				result.Node, result.ClusterName)
		case ctx.Err() != nil || !errors.As(err, &e):
			return Token{}, err
		}
		failed = append(failed, failedAttempt{addr, e})
	}
	return Token{}, combineFailures(failed)
}

// tokenFromProbe builds a token from the verified statement of the member at addr, which it lists first.
func (s SharedSecret) tokenFromProbe(result ProbeResult, role NodeRole, addr string, addrs []string) (Token, error) {
	if p := result.Verified; p.Role != role {
		return Token{}, newError(CodeTokenRole, "this secret is for a %s node, but this host is joining as a %s node: "+
			"use the other secret, or correct the --witness flag",
			p.Role, role)
	}
	others := slices.DeleteFunc(slices.Clone(addrs), func(a string) bool { return a == addr })
	return Token{
		ID: s.ID, Secret: s.token, Pin: result.Pin, ClusterID: result.Verified.ClusterID, Role: role, Expires: result.Verified.Expires,
		Addrs: append([]string{addr}, others...),
	}, nil
}
