package cluster

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/model/pki"
)

const (
	dialTimeout      = 5 * time.Second
	requestTimeout   = finishTimeout + 10*time.Second
	maxResponseBytes = 4 << 20
)

// JoinOptions configures [Join]. The zero value is suitable for production.
type JoinOptions struct {
	// Dial opens the TCP connection, with a 5 s timeout. The default is net.Dialer.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)
	// Now is the clock that is compared with the members' clocks. The default is time.Now.
	Now func() time.Time
	// RetryTimeout is how long Join retries while the cluster is reachable but cannot add a member (another member is being
	// promoted, or there is no quorum). Zero means a minute; a negative value disables retries.
	RetryTimeout time.Duration
	// WaitForCluster also retries while no member is reachable, because the first node may still be bootstrapping.
	WaitForCluster bool
	// RetryInterval is the mean delay between retries. Zero means 2 s.
	RetryInterval time.Duration
	// Progress receives the reason for each retry.
	Progress func(string)
}

// Join asks each member named in the token, in turn, to admit this node. Nothing is sent until the member has proved by TLS that
// it belongs to the CA that the token pins. Join then compares clocks, calls build (only once), fills in TokenID, Secret and
// Time, and sends the request. It can be retried with the same keys until it succeeds.
//
// Refusals have type [*Error]. They come unchanged from the server, or are [CodeUnreachable] (with the cause for every address),
// [CodePinMismatch], [ErrOtherCluster] or [CodeClockSkew]. An error from build is wrapped.
func Join(ctx context.Context, tok Token, build func(Hello) (JoinRequest, error), opts JoinOptions) (JoinResponse, error) {
	if opts.Now == nil {
		opts.Now = time.Now
	}
	opts.RetryTimeout = cmp.Or(opts.RetryTimeout, time.Minute)
	j := &joiner{tok: tok, build: build, opts: opts}
	var resp JoinResponse
	err := opts.retry(ctx, []Code{CodeMembership, CodeUnavailable}, func() (err error) {
		resp, err = j.tryAllAddrs(ctx)
		return err
	})
	return resp, err
}

// retry calls try until it succeeds, fails with a code that is not retryable, or RetryTimeout expires.
func (o JoinOptions) retry(ctx context.Context, retryable []Code, try func() error) error {
	if o.RetryInterval <= 0 {
		o.RetryInterval = 2 * time.Second
	}
	if o.WaitForCluster {
		retryable = append(retryable, CodeUnreachable)
	}
	deadline := time.Now().Add(o.RetryTimeout)
	for {
		err := try()
		if err == nil || !slices.ContainsFunc(retryable, func(c Code) bool { return isCode(err, c) }) || time.Now().After(deadline) {
			return err
		}
		if o.Progress != nil {
			o.Progress("waiting: " + err.Error())
		}
		// Jitter keeps concurrent joiners from colliding repeatedly.
		delay := o.RetryInterval/2 + rand.N(o.RetryInterval)
		if !poll.Sleep(ctx, delay) {
			return fmt.Errorf("join: %w; last error: %w", ctx.Err(), err)
		}
	}
}

type joiner struct {
	tok   Token
	build func(Hello) (JoinRequest, error)
	opts  JoinOptions
	req   *JoinRequest
}

type failedAttempt struct {
	addr string
	err  *Error
}

// tryNextCodes are the errors after which another member may still succeed, most severe first.
var tryNextCodes = []Code{CodePinMismatch, CodeOtherCluster, CodeMembership, CodeUnavailable, CodeCannotSign, CodeUnreachable}

func (j *joiner) tryAllAddrs(ctx context.Context) (JoinResponse, error) {
	var failed []failedAttempt
	for _, addr := range j.tok.Addrs {
		resp, err := j.tryAddr(ctx, addr)
		if err == nil {
			return resp, nil
		}
		var e *Error
		if ctx.Err() != nil || !errors.As(err, &e) || !slices.Contains(tryNextCodes, e.Code) {
			return JoinResponse{}, err
		}
		failed = append(failed, failedAttempt{addr, e})
	}
	return JoinResponse{}, combineFailures(failed)
}

// combineFailures merges the errors of all addresses. The result has the most severe code, in the order of tryNextCodes.
func combineFailures(failed []failedAttempt) error {
	if len(failed) == 0 {
		return newError(CodeTokenMalformed, "the token contains no address")
	}
	worst := slices.MinFunc(failed, func(a, b failedAttempt) int {
		return slices.Index(tryNextCodes, a.err.Code) - slices.Index(tryNextCodes, b.err.Code)
	})
	if worst.err.Code == CodePinMismatch { // the members share one CA, so a further mismatch has the same cause
		failed = slices.DeleteFunc(failed, func(f failedAttempt) bool { return f.err.Code == CodePinMismatch && f != worst })
	}
	if len(failed) == 1 && worst.err.Code != CodeUnreachable {
		return worst.err
	}
	var parts []string
	for _, f := range failed {
		parts = append(parts, f.addr+": "+f.err.Message)
	}
	head := "no member of the cluster admitted this node"
	if worst.err.Code == CodeUnreachable {
		head = "no member of the cluster can be reached"
		if slices.ContainsFunc(failed, failedAttempt.timedOut) {
			parts = append(parts, "a firewall may drop the connection: run pgha firewall show on a member, "+
				"and check this host's outgoing rules, the network's rules and that the token is still valid")
		}
	}
	return newError(worst.err.Code, "%s: %s", head, strings.Join(parts, "; ")).withCause(worst.err)
}

func (f failedAttempt) timedOut() bool {
	var netErr net.Error
	return errors.As(f.err, &netErr) && netErr.Timeout()
}

// tryAddr runs the join protocol with one member.
func (j *joiner) tryAddr(ctx context.Context, addr string) (JoinResponse, error) {
	c, done := newClient(pki.PinnedConfig(j.tok.Pin, j.tok.ClusterID, nil), j.opts.Dial)
	defer done()
	var hello Hello
	sent := j.opts.Now()
	start := time.Now()
	if err := doRequest(ctx, c, http.MethodGet, addr, PathHello, nil, &hello); err != nil {
		return JoinResponse{}, err
	}
	if err := j.checkHello(hello, addr, sent, time.Since(start)); err != nil {
		return JoinResponse{}, err
	}
	if hello.APIAddr != "" && hello.APIAddr != addr { // a name, a load balancer or a forwarded port
		addr = hello.APIAddr
		if err := doRequest(ctx, c, http.MethodGet, addr, PathHello, nil, &Hello{}); err != nil {
			return JoinResponse{}, newError(CodeUnreachable, "%s has the address %s, which does not answer this host (%s); %s",
				hello.Node, addr, err, natRemedy)
		}
	}
	if j.req == nil {
		req, err := j.build(hello)
		if err != nil {
			return JoinResponse{}, fmt.Errorf("prepare join: %w", err)
		}
		j.req = &req
	}
	req := *j.req
	req.TokenID, req.Secret, req.Time = j.tok.ID, j.tok.Secret, j.opts.Now().UTC()
	body, err := req.wireJSON()
	if err != nil {
		return JoinResponse{}, fmt.Errorf("encode join request: %w", err)
	}
	var resp JoinResponse
	if err := doRequest(ctx, c, http.MethodPost, addr, PathJoin, body, &resp); err != nil {
		return JoinResponse{}, err
	}
	if req.DryRun {
		return resp, nil
	}
	return resp, j.checkResponse(resp, req)
}

// checkHello checks the member's cluster ID and clock before the request is sent.
func (j *joiner) checkHello(h Hello, addr string, sent time.Time, rtt time.Duration) error {
	if h.ClusterID != j.tok.ClusterID {
		return newError(CodeOtherCluster, "%s belongs to cluster %s (%s), but the token is for cluster %s",
			addr, h.ClusterName, h.ClusterID, j.tok.ClusterID)
	}
	// The member read its clock during the round trip. The midpoint is the best estimate, with an error of at most rtt/2.
	localTime := sent.Add(rtt / 2)
	if skew := h.Time.Sub(localTime).Abs(); skew-rtt/2 > MaxClockSkew {
		return clockSkewError(skew, h.Node, h.Time, "this node", localTime)
	}
	if !h.CanSign {
		return newError(CodeCannotSign, "%s is a witness and cannot admit members", h.Node)
	}
	return nil
}

// checkResponse rejects a response that a node could not start with.
func (j *joiner) checkResponse(r JoinResponse, req JoinRequest) error {
	if r.ID != j.tok.ClusterID {
		return newError(CodeOtherCluster, "the response is from cluster %s, but the token is for cluster %s", r.ID, j.tok.ClusterID)
	}
	if pin, err := pki.PinOf(r.CAPEM); err != nil || pin != j.tok.Pin {
		return newError(CodePinMismatch, "the CA in the response is not the one that the token pins")
	}
	complete := len(r.Members) > 0 && r.InitialCluster[req.Name] != ""
	for _, role := range req.Role.Roles() {
		complete = complete && len(r.Certs[role]) > 0
	}
	if req.Role == RoleData {
		complete = complete && r.Secrets != nil && len(r.SealedCAKey) > 0 && len(r.ClusterKey) == len(SealingKey{})
	}
	if !complete {
		return newError(CodeVersion, "the response is incomplete: install the same version of pgha on both nodes")
	}
	return nil
}

// newClient returns a client for one exchange; done closes its connections.
func newClient(conf *tls.Config, dial func(context.Context, string, string) (net.Conn, error)) (c *http.Client, done func()) {
	if dial == nil {
		dial = (&net.Dialer{}).DialContext
	}
	dialWithTimeout := func(ctx context.Context, network, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return dial(ctx, network, addr)
	}
	t := &http.Transport{
		// No proxy: the secret goes to the member itself.
		Proxy: nil, DialContext: dialWithTimeout, TLSClientConfig: conf, TLSHandshakeTimeout: dialTimeout,
		MaxResponseHeaderBytes: 64 << 10,
	}
	return &http.Client{
		Transport: t,
		Timeout:   requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error {
			return http.ErrUseLastResponse // members do not redirect
		},
	}, t.CloseIdleConnections
}

// doRequest sends one request and decodes the response into out. All errors have type [*Error].
func doRequest(ctx context.Context, c *http.Client, method, addr, path string, body []byte, out any) error {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+addr+path, bytes.NewReader(body))
	if err != nil {
		return newError(CodeUnreachable, "not an address: %s", addr)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := c.Do(req)
	if err != nil {
		return transportError(addr, err)
	}
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err := errors.Join(err, resp.Body.Close()); err != nil {
		return transportError(addr, err)
	}
	if resp.StatusCode != http.StatusOK {
		var e Error
		if json.Unmarshal(data, &e) != nil || e.Code == "" || e.Message == "" {
			return newError(CodeUnavailable, "%s answered %s", addr, resp.Status)
		}
		return &e
	}
	if err := json.Unmarshal(data, out); err != nil {
		return newError(CodeVersion, "%s sent a response that this version of pgha does not understand: "+
			"install the same version on both nodes", addr)
	}
	return nil
}

// transportError converts a connection or TLS failure to an [*Error].
func transportError(addr string, err error) *Error {
	if ue, ok := errors.AsType[*url.Error](err); ok {
		err = ue.Err // without method and URL
	}
	var invalid x509.CertificateInvalidError
	switch {
	case errors.Is(err, pki.ErrPinMismatch):
		return newError(CodePinMismatch, "%s could not prove that it belongs to the token's cluster: "+
			"pgha rotate ca has revoked the token, it is for another cluster, or this is a man-in-the-middle attack; "+
			"nothing was sent; try a new token from pgha token create",
			addr).withCause(err)
	case errors.Is(err, pki.ErrOtherCluster):
		return newError(CodeOtherCluster, "the token does not match %s, which belongs to another cluster (%s); nothing was sent",
			addr, err).withCause(err)
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return newError(CodeClockSkew, "the certificate of %s is not valid according to this node's clock (%s): "+
			"set the clock and try again",
			addr, err).withCause(err)
	default:
		return newError(CodeUnreachable, "%s", err).withCause(err)
	}
}

// CheckJoin is a dry run of [Join]: it returns the same errors and changes nothing on either side. It tries only once unless
// opts.WaitForCluster is set.
func CheckJoin(ctx context.Context, tok Token, build func(Hello) (JoinRequest, error), opts JoinOptions) error {
	if !opts.WaitForCluster {
		opts.RetryTimeout = -1
	}
	_, err := Join(ctx, tok, func(h Hello) (JoinRequest, error) {
		req, err := build(h)
		req.DryRun = true
		return req, err
	}, opts)
	return err
}
