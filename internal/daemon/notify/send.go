package notify

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"mime"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
)

const sendTimeout = 10 * time.Second

// outcome is the result of one attempt. The zero value is a success.
type outcome struct {
	// failure never has text from a library or the receiver, which could repeat the URL.
	failure string
	// limited is set if the message may have arrived, or if the receiver rejects this message in particular.
	limited bool
	// loginRejected is set if the receiver or the proxy refuses the password.
	loginRejected bool
	// doubt explains why a success does not prove that the message has arrived.
	doubt string
}

func send(ctx context.Context, t api.NotifyTarget, m api.Notification) outcome {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if t.CA != "" {
		config.RootCAs, _ = x509.SystemCertPool()
		if config.RootCAs == nil {
			config.RootCAs = x509.NewCertPool()
		}
		config.RootCAs.AppendCertsFromPEM([]byte(t.CA))
	}
	if t.Mail != nil {
		return sendMail(ctx, *t.Mail, config, m)
	}
	return sendHTTP(ctx, t, config, m)
}

// sendHTTP follows no redirect: that would turn a POST into a GET, and a login page would count as a delivery.
func sendHTTP(ctx context.Context, t api.NotifyTarget, config *tls.Config, m api.Notification) outcome {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	var written atomic.Bool
	req, err := newRequest(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { written.Store(true) }}), t, m)
	if err != nil {
		return outcome{failure: "the request cannot be built: remove the target and add it again", limited: true}
	}
	transport := &http.Transport{
		TLSClientConfig: config, TLSHandshakeTimeout: sendTimeout, Proxy: host.Proxy, MaxResponseHeaderBytes: 64 << 10,
		OnProxyConnectResponse: func(_ context.Context, _ *url.URL, _ *http.Request, r *http.Response) error {
			if r.StatusCode != http.StatusOK {
				return proxyError(r.StatusCode)
			}
			return nil
		},
	}
	defer transport.CloseIdleConnections()
	if t.Proxy != "" {
		transport.Proxy = func(*http.Request) (*url.URL, error) { return url.Parse(t.Proxy) }
	}
	client := http.Client{Transport: transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	resp, err := client.Do(req)
	if err != nil {
		return outcome{failure: describe(err, "the connection failed: check the URL's scheme and port"), limited: written.Load(),
			loginRejected: errors.Is(err, proxyError(http.StatusProxyAuthRequired))}
	}
	_ = resp.Body.Close() // only the status matters
	code := resp.StatusCode
	if code == http.StatusAccepted { // Teams answers before its workflow runs
		return outcome{doubt: "the receiver answered 202 Accepted, and may still fail to process the message: look at the channel"}
	}
	if code/100 == 2 {
		return outcome{}
	}
	_, _, hasPassword := resp.Request.BasicAuth() // a token has no account that could be locked
	return outcome{
		failure: fmt.Sprintf("the receiver answered %d %s: check the URL and the receiver", code, http.StatusText(code)),
		limited: code == http.StatusBadRequest || code == http.StatusRequestEntityTooLarge || code == http.StatusUnprocessableEntity ||
			code == http.StatusGatewayTimeout,
		loginRejected: code == http.StatusProxyAuthRequired || code == http.StatusUnauthorized && hasPassword,
	}
}

// proxyError is a proxy's HTTP status.
type proxyError int

// Error gives the status and a remedy.
func (e proxyError) Error() string {
	return fmt.Sprintf("the proxy answered %d %s: check its rules and password", int(e), http.StatusText(int(e)))
}

// describe names the cause of a network error, or returns fallback.
func describe(err error, fallback string) string {
	peer := "the receiver"
	if e, ok := errors.AsType[*net.OpError](err); ok && e.Op == "proxyconnect" {
		peer = "the proxy"
	}
	var refusal proxyError
	var errno syscall.Errno
	var netErr net.Error
	switch {
	case errors.As(err, &refusal):
		return refusal.Error()
	case errors.As(err, new(*net.DNSError)):
		return "the host name of " + peer + " cannot be resolved: check its spelling and DNS"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return "the certificate of " + peer + " is from an unknown CA: install ca-certificates, or give the CA with --ca-file"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return "the certificate of " + peer + " has expired or is for another host: check the host name and the certificate"
	case errors.As(err, &netErr) && netErr.Timeout():
		return fmt.Sprintf("%s did not answer within %s: check it and the firewalls on the way", peer, sendTimeout)
	case errors.As(err, &errno):
		return peer + " cannot be reached (" + errno.Error() + "): check its address and port"
	}
	return fallback
}

type object = map[string]any

func newRequest(ctx context.Context, t api.NotifyTarget, m api.Notification) (req *http.Request, err error) {
	method, header := http.MethodPost, http.Header{"Content-Type": {"application/json"}, "User-Agent": {"pgha"}}
	var body []byte
	switch t.Kind {
	case api.NotifyPing:
		method = http.MethodGet
		header.Del("Content-Type")
	case api.NotifyNtfy:
		body = []byte(m.Text)
		header.Set("Content-Type", "text/plain; charset=utf-8")
		header.Set("Title", mime.BEncoding.Encode("UTF-8", m.Title))
		if m.Severity == api.SeverityCritical {
			header.Set("Priority", "high")
		}
	case api.NotifySlack:
		text := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(m.Title + "\n" + m.Text)
		body, err = json.Marshal(object{"text": text, "mrkdwn": false, "unfurl_links": false})
	case api.NotifyTeams:
		body, err = json.Marshal(teamsCard(m))
	default:
		body, err = json.Marshal(m)
	}
	if err != nil {
		return nil, err
	}
	if name, value, found := strings.Cut(t.Header, ":"); found {
		header.Set(name, strings.TrimSpace(value))
	}
	if req, err = http.NewRequestWithContext(ctx, method, t.URL, bytes.NewReader(body)); err == nil {
		req.Header = header
	}
	return req, err
}

// teamsCard returns an Adaptive Card. Unlike a TextBlock, a TextRun does not interpret Markdown.
func teamsCard(m api.Notification) object {
	var blocks []object
	weight := "Bolder"
	for line := range strings.SplitSeq(m.Title+"\n"+m.Text, "\n") {
		blocks = append(blocks, object{"type": "RichTextBlock", "inlines": []object{{"type": "TextRun", "text": line, "weight": weight}}})
		weight = "Default"
	}
	card := object{"type": "AdaptiveCard", "version": "1.2", "body": blocks, "msteams": object{"width": "Full"}}
	return object{"type": "message", "attachments": []object{{"contentType": "application/vnd.microsoft.card.adaptive", "content": card}}}
}
