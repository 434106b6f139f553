package harden

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pgha/internal/base/apt"
	"pgha/internal/base/host"
)

const securityUpdatesID = "updates-security"

func updateRules() []Rule {
	return []Rule{
		{
			ID: securityUpdatesID, Title: "Security updates are installed automatically, except for the cluster's packages",
			Profile: Server,
			Why:     "known vulnerabilities are exploited within days; pgha upgrade updates the database one node at a time",
			Refs:    []string{"ANSSI R61", "Lynis PKGS-7420"},
			Risk: "services other than the cluster's may restart when their packages are updated; " +
				"the host never reboots automatically",
			SkipReason: func(h *Host) string {
				if s := h.System(); len(s.SecurityOrigins) == 0 { // an empty list would stop all updates
					return "the origin of security updates is unknown for " + s.ShortName()
				}
				return ""
			},
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				return []Item{
					Packages{Names: []string{"unattended-upgrades"}, ModifiedPaths: []string{"/etc/apt/apt.conf.d/20auto-upgrades"}},
					File{Path: "/etc/apt/apt.conf.d/52pgha-unattended-upgrades", Content: unattendedUpgradesConf(h.System()),
						Service: &Service{Check: [][]string{{"apt-config", "dump"}}}},
				}, nil
			},
		},
		{
			ID: "updates-no-restart", Title: "needrestart does not restart the cluster's services", Profile: Server,
			Why:   "an update of a library must not restart the database on all nodes at once",
			Refs:  []string{"Lynis PKGS-7420"},
			Items: fixedItems(File{Path: needrestartConf, Content: needrestartContent}),
		},
		{
			ID: "updates-signed", Title: "Packages come only from signed sources", Profile: Server,
			Why:  "an attacker between the host and its mirror must not be able to replace packages",
			Refs: []string{"CIS Debian 12 1.1.0 1.2.1.1", "ANSSI R59", "Lynis PKGS-7388"},
			Items: fixedItems(Probe{Name: "sources without a signature",
				Want: "no trusted=yes and no AllowUnauthenticated in apt's configuration", Check: checkUnsignedSources}),
		},
	}
}

func unattendedUpgradesConf(s host.System) string {
	distribution, _, _ := strings.Cut(s.ShortName(), " ")
	return fmt.Sprintf(`// Written by pgha harden; pgha harden revert removes it.
APT::Periodic::Update-Package-Lists "1";
APT::Periodic::Unattended-Upgrade "1";
// %s's security updates, and nothing else.
#clear Unattended-Upgrade::Origins-Pattern;
#clear Unattended-Upgrade::Allowed-Origins;
Unattended-Upgrade::Origins-Pattern {
  "%s";
};
// What runs the cluster: pgha upgrade does these, a node at a time.
%sUnattended-Upgrade::Automatic-Reboot "false";
`, distribution, strings.Join(s.SecurityOrigins, "\";\n  \""), apt.UpdateExclusions())
}

// needrestartConf is also written by pgha init. The content must be identical, so that neither command undoes the other.
const needrestartConf = "/etc/needrestart/conf.d/pgha.conf"

const needrestartContent = `# Written by pgha; pgha reset removes it.
# An upgrade of a package must not restart the database behind the cluster's
# back. pgha status says what waits for a restart, and pgha upgrade postgres
# restarts it, one node after the other.
push(@{$nrconf{blacklist_rc}}, qr(^pgha), qr(^postgresql), qr(^patroni), qr(^haproxy));
`

func checkUnsignedSources(_ context.Context, h *Host) (string, bool, error) {
	var paths []string
	for _, pattern := range []string{"/etc/apt/sources.list", "/etc/apt/sources.list.d/*.list",
		"/etc/apt/sources.list.d/*.sources", "/etc/apt/apt.conf", "/etc/apt/apt.conf.d/*"} {
		found, err := h.glob(pattern)
		if err != nil {
			return "", false, err
		}
		paths = append(paths, found...)
	}
	var bad []string
	for _, path := range paths {
		data, err := h.ReadFile(path)
		if err != nil {
			return "", false, fmt.Errorf("read %s: %w", path, err)
		}
		for line := range strings.Lines(string(data)) {
			text := strings.ToLower(strings.TrimSpace(line))
			if strings.HasPrefix(text, "#") || strings.HasPrefix(text, "//") {
				continue
			}
			squeezed := strings.Join(strings.Fields(text), "")
			insecure := strings.Contains(squeezed, "trusted=yes") || strings.HasPrefix(squeezed, "trusted:yes") ||
				strings.Contains(squeezed, `allowunauthenticated"true"`) || strings.Contains(squeezed, `allowinsecurerepositories"true"`)
			if insecure && !slices.Contains(bad, path) {
				bad = append(bad, path)
			}
		}
	}
	return formatFindings("sources without a signature", bad), len(bad) == 0, nil
}
