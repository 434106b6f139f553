package patroni

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

var hbaNamePattern = regexp.MustCompile(`^\+?[A-Za-z0-9_][A-Za-z0-9_.$-]*$`)

// ParseHBARule validates an operator's pg_hba.conf rule and normalises its whitespace:
//
//	hostssl DATABASE[,DATABASE...] USER[,USER...] ADDRESS METHOD [clientcert=verify-full|verify-ca]
//
// It is stricter than PostgreSQL: one invalid line prevents the whole file from loading, and the cluster allows no rule without
// TLS or strong authentication.
func ParseHBARule(line string) (string, error) {
	f := strings.Fields(line)
	reject := func(format string, args ...any) (string, error) {
		return "", fmt.Errorf("hba rule %q: %s", strings.Join(f, " "), fmt.Sprintf(format, args...))
	}
	if len(f) == 0 {
		return reject("the rule is empty: write it as hostssl DATABASE USER ADDRESS METHOD")
	}
	if f[0] != "hostssl" {
		return reject("the rule begins with %q: only hostssl is allowed, "+
			"because clients always use TLS and the unix socket is reserved for pgha", f[0])
	}
	if len(f) < 5 {
		return reject("the rule has %d fields: write it as hostssl DATABASE USER ADDRESS METHOD", len(f))
	}
	if err := validateHBANames("database", f[1]); err != nil {
		return reject("%s", err)
	}
	if err := validateHBANames("user", f[2]); err != nil {
		return reject("%s", err)
	}
	for name := range strings.SplitSeq(f[2], ",") {
		if slices.Contains([]string{Superuser, ReplicationUser, RewindUser, MonitorUser}, name) {
			return reject("the role %s needs no rule: its certificate authentication is managed by pgha", name)
		}
	}
	if err := validateHBAAddress(f[3]); err != nil {
		return reject("%s", err)
	}
	switch method := f[4]; method {
	case "scram-sha-256", "cert", "reject":
	case "trust":
		return reject("trust would let anybody in without authentication: use scram-sha-256, cert or reject")
	case "ldap":
		return reject("pgha writes the rules for LDAP itself: use pgha user ldap on, and see pgha help ldap")
	case "md5", "password":
		return reject("%s is a weaker authentication method: use scram-sha-256", method)
	default:
		if _, err := netip.ParseAddr(method); err == nil {
			return reject("write the network in one field, such as 10.0.0.0/16")
		}
		return reject("method %q is not supported: use scram-sha-256, cert or reject", method)
	}
	for _, o := range f[5:] {
		if o != "clientcert=verify-full" && o != "clientcert=verify-ca" || f[4] == "reject" {
			return reject("the option %q is not supported: use clientcert=verify-full or clientcert=verify-ca, or no option", o)
		}
	}
	return strings.Join(f, " "), nil
}

func validateHBANames(kind, list string) error {
	for name := range strings.SplitSeq(list, ",") {
		switch {
		case name == "":
			return fmt.Errorf("a %s is missing: separate names with commas and no spaces, such as a,b", kind)
		case !hbaNamePattern.MatchString(name):
			return fmt.Errorf("%s %q is not valid: use all, or names of letters, digits, '_', '.', '$' and '-'", kind, name)
		}
	}
	return nil
}

func validateHBAAddress(s string) error {
	if s == "all" || s == "samenet" || s == "samehost" {
		return nil
	}
	p, err := netip.ParsePrefix(s)
	switch {
	case err != nil:
		return fmt.Errorf("address %q is not a network: use all, or a network such as 10.0.0.0/16", s)
	case p != p.Masked():
		return fmt.Errorf("address %s is not a network: did you mean %s", p, p.Masked())
	case p.Addr().Is4In6():
		return errors.New("write the IPv4 network in IPv4 notation")
	}
	return nil
}

// CheckHBAAddresses rejects a rule whose address can match no client. Any client may pass the HAProxy of a data node, and then has
// that node's address; members lists these addresses.
func CheckHBAAddresses(rules []string, members []netip.Addr) error {
	for _, r := range rules {
		f := strings.Fields(r)
		if len(f) < 5 || f[3] == "samenet" || slices.ContainsFunc(members, func(m netip.Addr) bool { return hbaAddressMatches(f[3], m) }) {
			continue
		}
		f[3] = "all"
		return fmt.Errorf("hba rule %q matches no client: "+
			"PostgreSQL sees the address of the data node that a client connects through, not the client's own. Use %q, "+
			"and restrict client networks with clients=",
			r, strings.Join(f, " "))
	}
	return nil
}

// CheckHBAShadowing rejects an added rule that is shadowed by an earlier rule with a different method or options. PostgreSQL uses
// the first match.
func CheckHBAShadowing(rules, added []string) error {
	for i, r := range rules {
		if !slices.Contains(added, r) {
			continue
		}
		for _, first := range rules[:i] {
			if a, b :=
				strings.Fields(first), strings.Fields(r); len(a) >= 5 && len(b) >= 5 && !slices.Equal(a[4:], b[4:]) && hbaCovers(a, b) {
				return fmt.Errorf("hba rule %q would never apply: PostgreSQL uses the first matching rule, which is %q. "+
					"Put the new rule before it: pgha config edit", r, first)
			}
		}
	}
	return nil
}

// hbaCovers reports whether the rule with the fields first matches every connection that other matches. Coverage that depends on
// role membership or the host's current addresses does not count.
func hbaCovers(first, other []string) bool {
	databases, users := strings.Split(first[1], ","), strings.Split(first[2], ",")
	for name := range strings.SplitSeq(other[1], ",") {
		// "all" excludes replication
		if !slices.Contains(databases, name) && (name == "replication" || !slices.Contains(databases, "all")) {
			return false
		}
	}
	for name := range strings.SplitSeq(other[2], ",") {
		if !slices.Contains(users, name) && !slices.Contains(users, "all") {
			return false
		}
	}
	if first[3] == "all" || first[3] == other[3] {
		return true
	}
	a, errA := netip.ParsePrefix(first[3])
	b, errB := netip.ParsePrefix(other[3])
	return errA == nil && errB == nil && a.Bits() <= b.Bits() && a.Contains(b.Addr())
}
