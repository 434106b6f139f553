package doctor

import (
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

var certificateChecks = []Check{
	{
		ID: "certificates", Group: "certificates", Subject: "that certificates are renewed in time", needs: []string{srcCerts},
		Impact: "Other nodes and clients reject a node whose certificate has expired.",
		Remedy: "pgha cert renew NODE. Certificates are renewed automatically at two thirds of their lifetime; " +
			"pgha logs shows why that failed.",
		node: func(o *Observation, f *Facts) verdict {
			if len(suspectClocks(o).On(o.LocalNode)) > 0 { // o.At is unreliable
				return fromReport(api.CodeCertificateExpiring)(o, f)
			}
			// Only the daemon knows the server certificate.
			isNodeCert := func(c api.CertReport) bool { return c.Role != pki.RoleServer }
			certs := append(slices.DeleteFunc(slices.Clone(f.Pgha.Report.Certs), isNodeCert), f.Certs...)
			return render(api.ExpiringCertificates(f.Node, certs, f.Trusted, o.At)...)
		},
	},
	{
		ID: "certificate-names", Group: "certificates", Subject: "that certificates carry every name that clients use",
		needs: []string{srcCerts, srcPgha}, dataOnly: true,
		Impact: "Clients with sslmode=verify-full refuse a server whose certificate does not name it.",
		Remedy: "pgha cert renew NODE. Names of a load balancer are set with pgha config set san+=NAME.",
		node:   decideCertificateNames,
	},
	{
		ID: "ca", Group: "certificates", Subject: "that all nodes trust the same CA, and that it does not expire soon",
		needs:  []string{srcCerts},
		Impact: "Nodes that trust different CAs reject each other.",
		Remedy: "pgha cert list shows the CAs that each node trusts. pgha rotate ca replaces the CA in three steps, " +
			"without interrupting sessions.",
		cluster: decideCA,
	},
	{
		ID: "rotation", Group: "certificates", Subject: "unfinished password or CA rotations",
		needs: []string{srcPgha}, causes: []string{checkMembers},
		Impact: "The old secret stays valid until the last step.",
		Remedy: "pgha rotate ca or pgha rotate passwords shows the next step.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Pgha.Report.Unconfirmed == "" {
				return verdict{}
			}
			return warn("a rotation is waiting for this node: "+f.Pgha.Report.Unconfirmed, "pgha rotate --help")
		},
	},
	{
		ID: "secrets", Group: "certificates", Subject: "that only their owners can read keys and passwords",
		needs: []string{srcFiles}, causes: []string{checkNextStart, checkDaemon},
		Impact: "A user who can read a key can impersonate this node.",
		Remedy: "Remove the permissions (chmod o-rwx FILE), then replace the secrets: pgha cert renew NODE, pgha rotate passwords.",
		node: func(_ *Observation, f *Facts) verdict {
			if len(f.Files.Open) == 0 {
				return verdict{}
			}
			return critical("other users on the host can read "+joinTruncated(f.Files.Open),
				"chmod o-rwx "+strings.Join(f.Files.Open, " ")).onNode()
		},
	},
}

func decideCertificateNames(o *Observation, f *Facts) verdict {
	i := slices.IndexFunc(o.Members, func(m cluster.Member) bool { return m.Name == f.Node })
	if i < 0 {
		return verdict{}
	}
	want := cluster.LeafSpecs(cluster.Identity{ID: o.Status.ClusterID, Name: o.Cluster},
		o.Members[i], o.Members, f.Pgha.Settings)[pki.RolePostgres]
	for _, c := range f.Certs {
		if c.Role != pki.RolePostgres {
			continue
		}
		var missing []string
		for _, n := range want.DNSNames {
			if !slices.Contains(c.Names, n) {
				missing = append(missing, n)
			}
		}
		for _, ip := range want.IPs {
			if !slices.Contains(c.Names, ip.String()) {
				missing = append(missing, ip.String())
			}
		}
		if len(missing) > 0 {
			return warn("PostgreSQL's certificate does not name "+joinTruncated(missing), "pgha cert renew "+f.Node)
		}
		return verdict{}
	}
	return verdict{severity: Unknown, message: "PostgreSQL's certificate cannot be read", command: "pgha cert list"}
}

func decideCA(o *Observation) verdict {
	nodesByTrust := map[string][]string{}
	vs := []verdict{fromStatus(api.CodeCAExpiring)(o)}
	for _, f := range o.sortedFacts() {
		name := f.Node
		if f.firstUnread([]string{srcCerts}) != "" {
			continue
		}
		var fingerprints []string
		for _, ca := range f.Trusted {
			fingerprints = append(fingerprints, ca.Fingerprint)
		}
		slices.Sort(fingerprints)
		key := "trust " + strings.Join(fingerprints, " and ")
		nodesByTrust[key] = append(nodesByTrust[key], name)
		for _, c := range f.Certs {
			if !slices.Contains(fingerprints, c.Issuer) {
				vs = append(vs, critical(fmt.Sprintf("certificate %s of %s is signed by %s, which that node does not trust",
					c.Role, name, c.Issuer), "pgha cert renew "+name))
			}
		}
	}
	if len(nodesByTrust) > 1 {
		vs = append(vs, warn("nodes trust different CAs: "+formatNodesByValue(nodesByTrust), "if no rotation is under way: pgha cert list"))
	}
	return combine(vs...)
}
