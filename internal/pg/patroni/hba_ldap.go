package patroni

import (
	"fmt"
	"net/netip"
	"path/filepath"
)

// Files in Config.LDAPDir. pg_hba.conf includes the first three.
const (
	// LDAPOptions has the bind password. PostgreSQL logs the line that matched a failed login, but not the files that it includes.
	LDAPOptions = "options"
	// LDAPMembers lists the LDAP users, and LDAPAdmitted those that may try to log in now. A rule for a group role would also match
	// superusers, and every role that has been granted an LDAP user.
	LDAPMembers  = "members"
	LDAPAdmitted = "admitted"
	// LDAPConf configures PostgreSQL's libldap, which reads it after the system's file, at each login.
	LDAPConf = "ldap.conf"
)

// ldapRules returns the rules for LDAP users. The last one keeps them from the rules that accept a stored password.
func ldapRules(dir string, sources []netip.Prefix) (lines []string) {
	if dir == "" {
		return nil
	}
	include := func(name string) string { return `@"` + filepath.Join(dir, name) + `"` }
	for _, net := range sources {
		lines = append(lines, fmt.Sprintf("hostssl all %s %s ldap %s", include(LDAPAdmitted), net, include(LDAPOptions)))
	}
	return append(lines, fmt.Sprintf("hostssl all %s all reject", include(LDAPMembers)))
}
