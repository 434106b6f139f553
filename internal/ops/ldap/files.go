package ldap

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"unicode"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/base/schedule"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/sqladmin"
)

const syncInterval = 5 * time.Second

// libraryConf overrides the system's settings of libldap, which would add the CAs of another directory to pgha's file, and follow
// referrals without TLS. The timeouts matter because PostgreSQL cannot interrupt a call of libldap, even to shut down.
const libraryConf = `TLS_CACERT %[1]s/ca.pem
TLS_CACERTDIR %[1]s
TLS_REQCERT demand
TLS_REQSAN demand
TLS_PROTOCOL_MIN 3.3
REFERRALS off
NETWORK_TIMEOUT 3
TIMEOUT 3
`

// noUsers keeps a list of users from being empty, which PostgreSQL refuses. An earlier rule handles every connection of that role.
const noUsers = patroni.Superuser + "\n"

// quote returns text as one token of pg_hba.conf.
func quote(text string) string { return `"` + strings.ReplaceAll(text, `"`, `""`) + `"` }

// renderOptions returns the options of the method ldap, for the given servers of d.
func renderOptions(d api.LDAP, servers []string) string {
	if len(servers) == 0 {
		return "ldapserver=unused.invalid ldapbasedn=unused ldaptls=1\n" // no user is admitted, but the rule must be valid
	}
	var hosts []string
	var s server
	for _, text := range servers {
		s, _ = parseServer(text) // checked by validate
		hosts = append(hosts, s.host)
	}
	text := fmt.Sprintf("ldapserver=%s ldapscheme=%s ldapport=%d ldapbasedn=%s ldapsearchfilter=%s",
		quote(strings.Join(hosts, " ")), s.scheme, s.port, quote(d.BaseDN), quote(d.Filter))
	if s.scheme == "ldap" {
		text += " ldaptls=1"
	}
	if d.BindDN != "" {
		text += " ldapbinddn=" + quote(d.BindDN) + " ldapbindpasswd=" + quote(d.BindPassword)
	}
	return text + "\n"
}

// renderMembers lists the users, except pgha's own and names that pg_hba.conf would not read as one name.
func renderMembers(users []string) string {
	var text strings.Builder
	for _, name := range users {
		if sqladmin.CheckRole(name) == nil && !strings.HasPrefix(name, "/") && !strings.ContainsFunc(name, unicode.IsControl) {
			text.WriteString(quote(name) + "\n")
		}
	}
	return noUsers + text.String()
}

// syncJob keeps the files up to date. It is no step of the reconcile pass, which a silent directory would delay.
func (m *manager) syncJob() schedule.Job {
	hasFiles := true // until the first run; files remain after a snapshot without LDAP is restored
	return schedule.Job{
		Name: "configure LDAP", Every: syncInterval, WaitFirst: true,
		While: func() bool {
			sealed := m.stored.Cached()
			return hasFiles || sealed != nil && len(*sealed) > 0
		},
		Run: func(ctx context.Context) error {
			m.n.ProblemContext(ctx, api.CodeLDAP, errors.Join(m.sync(ctx, m.stored.Cached)))
			_, err := os.Stat(m.n.Paths.LDAPDir())
			hasFiles = err == nil
			return nil
		},
	}
}

// sync writes the files for the encrypted settings. PostgreSQL gets only the servers that work, and admits no LDAP user if none does:
// logins that wait for a silent server would use up the connection slots.
func (m *manager) sync(ctx context.Context, settings func() *ops.Sealed[api.LDAP]) (directoryErr, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	dir, sealed := m.n.Paths.LDAPDir(), settings()
	if _, err := os.Stat(dir); sealed == nil || len(*sealed) == 0 && err != nil {
		return nil, nil // the settings are not known yet, or LDAP was never on
	}
	d, err := m.stored.Open(*sealed)
	if err != nil {
		return nil, err
	}
	if len(d.Servers) > 0 {
		s, _ := parseServer(d.Servers[0]) // checked by validate
		m.port.Store(uint32(s.port))
	}
	m.rejected.useSettings(*sealed)
	working, directoryErr := probeAll(ctx, d, absentUser, m.rejected.probe)
	members, admitted := m.readMembers(ctx), noUsers
	if len(working) > 0 {
		admitted = members
	}
	caDir, gid := filepath.Join(dir, "ca"), int(m.owner.GID)
	if err := errors.Join(fsx.MakeDir(dir, 0o750, 0, gid), fsx.MakeDir(caDir, 0o750, 0, gid)); err != nil {
		return directoryErr, err
	}
	for _, f := range []struct{ name, text string }{
		{"ca/ca.pem", string(trustedCAs(d))}, {patroni.LDAPConf, fmt.Sprintf(libraryConf, caDir)},
		{patroni.LDAPMembers, members}, {patroni.LDAPAdmitted, admitted},
		{patroni.LDAPOptions, renderOptions(d, working)}, // last, because its presence adds the rules
	} {
		path := filepath.Join(dir, f.name)
		if old, err := os.ReadFile(path); err == nil && string(old) == f.text {
			continue
		}
		m.loaded = false
		if err := fsx.WriteFile(path, []byte(f.text), 0o640, 0, gid); err != nil {
			return directoryErr, err
		}
	}
	return directoryErr, m.reload()
}

// readMembers returns the list of LDAP users, or the previous list while the local PostgreSQL does not answer.
func (m *manager) readMembers(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if conn, err := m.n.ConnectLocalPostgres(ctx); err == nil {
		defer func() { _ = conn.Close(ctx) }()
		if users, err := sqladmin.LDAPUsers(ctx, conn); err == nil {
			return renderMembers(users)
		}
	}
	previous, _ := os.ReadFile(filepath.Join(m.n.Paths.LDAPDir(), patroni.LDAPMembers)) // missing on a new node
	return cmp.Or(string(previous), noUsers)
}

// reload makes PostgreSQL read changed files. A signal needs no connection slot.
func (m *manager) reload() error {
	if m.loaded {
		return nil
	}
	m.n.Wake()
	info, err := patroni.InspectDataDir(m.n.Config.Postgres.DataDir)
	if err != nil || !info.Running {
		return nil // the next call tries again
	}
	err = syscall.Kill(info.PID, syscall.SIGHUP)
	m.loaded = err == nil
	return err
}
