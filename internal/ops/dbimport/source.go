package dbimport

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/model/cluster"
)

const (
	maxURL       = 4096
	oldestSource = 12
)

// source is the database that is imported.
type source struct {
	Host     string `json:"host"`
	Port     string `json:"port"`
	Database string `json:"database"`
	User     string `json:"user"`
	Password string `json:"password"`
	SSLMode  string `json:"sslmode"`
	RootCert string `json:"sslrootcert"`
	major    int    // known after connect
}

// parseSource reads a URL. Its errors repeat no part of it, because any part of a malformed URL may belong to the password.
func parseSource(text string) (source, error) {
	invalid := func(cause string) (source, error) {
		return source{}, cluster.Errorf(cluster.CodeBadRequest,
			"the source's URL %s: use postgresql://USER:PASSWORD@HOST:PORT/DATABASE, with special characters percent-encoded", cause)
	}
	if len(text) > maxURL {
		return invalid(fmt.Sprintf("is longer than %d bytes", maxURL))
	}
	text = strings.TrimSpace(text)
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "postgres" && u.Scheme != "postgresql" || strings.Count(text, "@") != 1 || u.Fragment != "" {
		return invalid("is malformed")
	}
	query, err := url.ParseQuery(u.RawQuery)
	s := source{
		Host: u.Hostname(), Port: cmp.Or(u.Port(), "5432"), Database: strings.TrimPrefix(u.Path, "/"), User: u.User.Username(),
		SSLMode: cmp.Or(query.Get("sslmode"), "require"), RootCert: query.Get("sslrootcert"),
	}
	s.Password, _ = u.User.Password()
	query.Del("sslmode")
	query.Del("sslrootcert")
	switch all := s.conninfo() + s.Password; {
	case s.Host == "" || s.User == "" || s.Database == "" || strings.Contains(s.Host, ","):
		return invalid("needs a user, one host and a database")
	case err != nil || len(query) > 0:
		return invalid("has a parameter other than sslmode and sslrootcert")
	case !slices.Contains([]string{"disable", "prefer", "require", "verify-ca", "verify-full"}, s.SSLMode):
		return invalid("has an sslmode other than disable, prefer, require, verify-ca and verify-full")
	case strings.HasPrefix(s.SSLMode, "verify") && !strings.HasPrefix(s.RootCert, "/"):
		return invalid("needs sslrootcert with an absolute path for this sslmode")
	case strings.ContainsAny(s.Password, "\r\n"):
		return invalid("has a line break in the password")
	case !utf8.ValidString(all) || strings.ContainsRune(all, 0):
		return invalid("is not UTF-8 text")
	}
	return s, nil
}

// String omits the credentials.
func (s source) String() string {
	return api.Printable(net.JoinHostPort(s.Host, s.Port) + "/" + s.Database)
}

func keyword(name, value string) string {
	return " " + name + "='" + strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(value) + "'"
}

// conninfo returns a connection string without the password.
func (s source) conninfo(settings ...string) string {
	text := "connect_timeout=20" + keyword("host", s.Host) + keyword("port", s.Port) + keyword("dbname", s.Database) +
		keyword("user", s.User) + keyword("sslmode", s.SSLMode) + keyword("sslrootcert", s.RootCert)
	if s.major == 0 {
		return text
	}
	// With row_security off, a policy causes an error instead of hiding rows.
	options := pgsession.Options(s.major) + " -c row_security=off -c search_path=pg_catalog -c timezone=UTC -c jit=off -c lc_monetary=C"
	if s.major < 14 {
		options = strings.Replace(options, "-c idle_session_timeout=0", "", 1)
	}
	return text + keyword("options", strings.Join(append([]string{options}, settings...), " -c "))
}

// subscriptionConninfo returns the subscription's connection string.
//
// While a walsender skips a large transaction, it answers only after half of wal_sender_timeout. The cluster's wal_receiver_timeout is
// shorter, so replication would restart at that transaction forever. With 0, the walsender answers at once, and TCP detects a lost host.
func (s source) subscriptionConninfo(passfile string) string {
	return s.conninfo("wal_sender_timeout=0", "tcp_keepalives_idle=20", "tcp_keepalives_interval=10", "tcp_user_timeout=60000") +
		keyword("passfile", passfile)
}

// connect needs two connections at first, because the session's settings depend on the server's version.
func (s *source) connect(ctx context.Context) (*pgx.Conn, error) {
	conn, err := s.dial(ctx)
	if err != nil || s.major != 0 {
		return conn, err
	}
	s.major = majorOf(conn)
	disconnect(conn)
	if s.major < oldestSource {
		return nil, refuse("the source runs PostgreSQL %d, but an import needs %d or later: use pg_dump", s.major, oldestSource)
	}
	return s.dial(ctx)
}

// connectPlain opens a session with the source's own settings.
func (s source) connectPlain(ctx context.Context) (*pgx.Conn, error) {
	s.major = 0
	return s.dial(ctx)
}

func (s source) dial(ctx context.Context) (*pgx.Conn, error) {
	// The empty values keep pgx from reading a certificate in ~/.postgresql.
	c, err := pgx.ParseConfig(s.conninfo() + " client_encoding=UTF8 application_name=pgha_import sslcert='' sslkey=''")
	if err != nil {
		return nil, refuse("the URL of the source %s is not usable: %v", s, err)
	}
	c.Password = s.Password
	conn, err := pgx.ConnectConfig(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("cannot connect to the source %s (%w): check the URL, its sslmode and the source's access rules", s, err)
	}
	return conn, nil
}

func majorOf(conn *pgx.Conn) (major int) {
	_, _ = fmt.Sscanf(conn.PgConn().ParameterStatus("server_version"), "%d", &major) // 0 is refused as too old
	return major
}
