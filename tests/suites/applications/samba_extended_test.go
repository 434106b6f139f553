//go:build full && extended

package applications

import (
	"regexp"
	"slices"
	"testing"

	"pgha/docs"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/externalca"
)

// sambaDomain creates the domain example.com. jane.doe is in the group dba through another group, and guest.user is not.
const sambaDomain = `mount -t tmpfs tmpfs /var/log/samba
samba-tool domain provision --targetdir "$dir" --configfile /dev/null --realm EXAMPLE.COM --domain EXAMPLE --server-role dc \
	--dns-backend NONE --option 'server services = ldap' --option "tls certfile = $chain" --option "tls keyfile = $key" \
	--option "tls cafile = $chain" --option 'vfs objects = dfs_samba4 acl_xattr xattr_tdb'
tool() { samba-tool "$@" --configfile "$dir/etc/smb.conf"; }
for user in pgha jane.doe guest.user; do tool user add $user "$password"; done
tool group add dba
tool group add team
tool group addmembers dba team
tool group addmembers team jane.doe`

// testSamba uses Samba as an Active Directory whose certificate comes from an issuing CA, with the manual's filter for nested groups.
func testSamba(t *testing.T, c *clustertest.Cluster) {
	const password, dir = "Corr3ct-horse", toolFiles + "/samba"
	root := externalca.Cert{}.CA(t, "root")
	issuer := root.CA(t, "issuer")
	chain, key := putServerCert(t, c, issuer)
	runScript(t, c, toolsHost, "root", "dir="+dir+" chain="+chain+" key="+key+" password="+password+"\n"+sambaDomain)
	startServer(t, c, toolsHost, "636", "samba", "--foreground", "--no-process-group", "--debug-stdout", "--model", "single",
		"--configfile", dir+"/etc/smb.conf")

	filter := regexp.MustCompile(`\(&\(sAMAccountName=[^']*`).FindString(docs.Find("ldap"))
	anonymous := []string{"user", "ldap", "on", "--base-dn", "dc=example,dc=com", "--filter", filter,
		"--ca-file", putFile(t, c, "n1", "root.pem", root.PEM)}
	bound := slices.Concat(anonymous, []string{"--bind-dn", "pgha@example.com", "--password-file", putFile(t, c, "n1", "bind", password)})
	ldaps, startTLS := []string{"--server", "ldaps://" + c.Addr(toolsHost)}, []string{"--server", "ldap://" + c.Addr(toolsHost)}
	c.MustFail(t, "n1", slices.Concat(anonymous, ldaps), "add --bind-dn")

	d := &directory{Cluster: c}
	withoutRoot := []string{"--ca-file", putFile(t, c, "n1", "issuer.pem", issuer.PEM)}
	for _, server := range [][]string{startTLS, ldaps} {
		c.MustRun(t, "n1", slices.Concat(bound, server)...)
		c.MustRun(t, "n1", "user", "ldap", "add", "--yes", "jane.doe")
		c.MustFail(t, "n1", slices.Concat(bound, server, withoutRoot), "nothing was changed", `issued by "CN=root"`)
		d.expect(t, "n1", 5432, "jane.doe", password, "welcome")
	}
	c.MustRun(t, "n1", "user", "ldap", "add", "--yes", "guest.user")
	d.expect(t, "n1", 5432, "guest.user", password, ldapRefused)
	d.expect(t, "n1", 5432, "jane.doe", "wrong", ldapRefused)
	runScript(t, c, toolsHost, "root", "samba-tool user disable jane.doe --configfile "+dir+"/etc/smb.conf")
	d.expect(t, "n1", 5432, "jane.doe", password, ldapRefused)

	c.MustRun(t, "n1", "user", "ldap", "off", "--yes")
	c.Query(t, "n1", `DROP ROLE "jane.doe", "guest.user"; DROP ROLE pgha_ldap`)
}
