package ldap

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	goldap "github.com/go-ldap/ldap/v3"

	"pgha/api"
)

const (
	maxServers   = 5
	maxText      = 1000
	maxCA        = 64 << 10
	probeTimeout = 5 * time.Second
	systemCAs    = "/etc/ssl/certs/ca-certificates.crt"
	placeholder  = "$username" // PostgreSQL replaces it in the filter
)

// serverPattern captures a server's scheme, host and port.
var serverPattern = regexp.MustCompile(`^(ldaps?)://([A-Za-z0-9][A-Za-z0-9.-]{0,150}|\[[0-9A-Fa-f:]{2,39}\])(?::([1-9][0-9]{0,4}))?/?$`)

// server is a directory server. An IPv6 host has brackets.
type server struct {
	scheme, host string
	port         uint16
}

func parseServer(text string) (s server, ok bool) {
	m := serverPattern.FindStringSubmatch(text)
	if m == nil {
		return s, false
	}
	port, err := strconv.ParseUint(cmp.Or(m[3], map[string]string{"ldap": "389", "ldaps": "636"}[m[1]]), 10, 16)
	return server{m[1], m[2], uint16(port)}, err == nil
}

// validate checks the settings without a connection. Its errors never quote the password.
func validate(d api.LDAP) error {
	if len(d.Servers) == 0 || len(d.Servers) > maxServers {
		return fmt.Errorf("name 1 to %d servers with --server", maxServers)
	}
	first, _ := parseServer(d.Servers[0])
	for _, text := range d.Servers {
		if s, ok := parseServer(text); !ok {
			return errors.New("write each server as ldaps://HOST[:PORT], or as ldap://HOST[:PORT] for StartTLS")
		} else if s.scheme != first.scheme || s.port != first.port {
			return fmt.Errorf("%s and %s differ: PostgreSQL needs the same scheme and port for all servers", d.Servers[0], text)
		}
	}
	if first.port == 443 { // resetStalled would take an upload for a login
		return errors.New("port 443 is reserved for backups: use another port of the directory, such as 636")
	}
	for _, text := range []string{d.BaseDN, d.Filter, d.BindDN, d.BindPassword} {
		if len(text) > maxText || strings.ContainsFunc(text, unicode.IsControl) {
			return fmt.Errorf("the DNs, the filter and the password must each be one line of at most %d bytes", maxText)
		}
	}
	_, dnErr := goldap.ParseDN(d.BaseDN)
	_, filterErr := goldap.CompileFilter(d.Filter)
	switch {
	case dnErr != nil || d.BaseDN == "":
		return errors.New("--base-dn must name the entry above the users, such as ou=people,dc=example,dc=com")
	case filterErr != nil || !strings.Contains(d.Filter, placeholder):
		return errors.New("--filter must be an LDAP filter with $username, in single quotes for the shell, such as '(uid=$username)'")
	case (d.BindDN == "") != (d.BindPassword == ""):
		return errors.New("give both --bind-dn and --password-file, or neither for an anonymous search")
	case d.CA != "" && (len(d.CA) > maxCA || strings.Contains(d.CA, "PRIVATE KEY") || !x509.NewCertPool().AppendCertsFromPEM([]byte(d.CA))):
		return fmt.Errorf("--ca-file must hold PEM certificates and no key, in at most %d KB", maxCA>>10)
	}
	return nil
}

// trustedCAs returns the certificates that may sign those of the servers.
func trustedCAs(d api.LDAP) []byte {
	if d.CA != "" {
		return []byte(d.CA)
	}
	text, _ := os.ReadFile(systemCAs) // without the file, no server is trusted
	return text
}

var errUnknownUser = errors.New("the directory has no such user")

// prober tests one server.
type prober func(ctx context.Context, d api.LDAP, server, user string) error

// probeAll tries all servers at once, and returns those that work and the errors of the others.
func probeAll(ctx context.Context, d api.LDAP, user string, try prober) (working []string, err error) {
	errs := make([]error, len(d.Servers))
	var wg sync.WaitGroup
	for i, text := range d.Servers {
		wg.Go(func() { errs[i] = try(ctx, d, text, user) })
	}
	wg.Wait()
	for i, text := range d.Servers {
		if errs[i] == nil {
			working = append(working, text)
			continue
		}
		err = errors.Join(err, fmt.Errorf("%s: %w", text, errs[i]))
	}
	return working, err
}

// probe takes the steps of a login up to the search for user. Only the search for absentUser may find no entry.
func (m *manager) probe(ctx context.Context, d api.LDAP, text, user string) (err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	defer func() {
		if err != nil && ctx.Err() != nil {
			err = fmt.Errorf("no answer within %s: check the server, and the firewalls on the way", probeTimeout)
		}
	}()
	s, _ := parseServer(text) // checked by validate
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", fmt.Sprintf("%s:%d", s.host, s.port))
	if err != nil {
		return fmt.Errorf("cannot connect: %w", err)
	}
	context.AfterFunc(ctx, func() { _ = raw.Close() })
	host, postgres := strings.Trim(s.host, "[]"), filepath.Join(m.n.Config.Postgres.BinDir, "postgres")
	config := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12}
	config.InsecureSkipVerify = true // VerifyConnection replaces the standard verification
	config.VerifyConnection = func(cs tls.ConnectionState) error {
		return verifyServer(cs.PeerCertificates, host, trustedCAs(d), postgres)
	}
	conn, err := startTLS(ctx, raw, config, s.scheme)
	defer func() { _ = conn.Close() }()
	if err != nil {
		return fmt.Errorf("no verified TLS: %w", err)
	}
	if d.BindDN != "" {
		if err := conn.Bind(d.BindDN, d.BindPassword); err != nil {
			return fmt.Errorf("cannot bind as %s: %w: check --bind-dn, its password, and that the account is not locked", d.BindDN, err)
		}
	}
	found, err := conn.Search(&goldap.SearchRequest{BaseDN: d.BaseDN, Scope: goldap.ScopeWholeSubtree, SizeLimit: 1,
		Filter: strings.ReplaceAll(d.Filter, placeholder, user), Attributes: []string{"1.1"}})
	switch {
	case goldap.IsErrorWithCode(err, goldap.LDAPResultSizeLimitExceeded):
	case err != nil && d.BindDN == "":
		return fmt.Errorf("cannot search %s anonymously: %w: add --bind-dn and --password-file, as Active Directory requires, or check --base-dn",
			d.BaseDN, err)
	case err != nil:
		return fmt.Errorf("cannot search %s: %w: check --base-dn", d.BaseDN, err)
	case user == anyUser && len(found.Entries) == 0:
		return fmt.Errorf("no user below %s matches %s: check --filter, and what --bind-dn may read", d.BaseDN, d.Filter)
	case user != absentUser && len(found.Entries) == 0:
		return errUnknownUser
	}
	return nil
}

// startTLS secures raw. The caller closes the result, also after an error.
func startTLS(ctx context.Context, raw net.Conn, config *tls.Config, scheme string) (conn *goldap.Conn, err error) {
	if scheme == "ldaps" {
		secure := tls.Client(raw, config)
		raw, err = secure, secure.HandshakeContext(ctx)
	}
	conn = goldap.NewConn(raw, scheme == "ldaps")
	conn.SetTimeout(probeTimeout)
	conn.Start()
	if scheme == "ldap" {
		err = conn.StartTLS(config)
	}
	return conn, err
}
