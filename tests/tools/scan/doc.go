// Command scan measures the effect of pgha harden on a real Debian host. It boots a virtual machine, makes it a pgha node, and
// runs two independent scanners: OpenSCAP with the SCAP Security Guide's CIS level 1 server profile, and Lynis. It scans after
// pgha init, with the server profile and with the strict profile, each after a reboot. Results go to results/SUITE.json and from
// there to docs/reference/HARDENING.md.
//
// Invariants:
//
//   - Only a booted host with its own kernel is scanned: a container does not own its sysctls, modules and mounts.
//   - The host is driven through SSH with a key, so a profile that locks out the administrator fails the scan.
//   - The machine has no network access. Packages come from an archive on its disk, whose signatures were checked at creation.
//     The scanner content is fetched with apt, which also checks signatures.
//   - Every remaining finding has a reason in reasons.go, or a test fails.
//
// PGHA_SUITE selects the release, PGHA_BIN the binary. The command needs root and the packages that make scan installs. The CPU
// is emulated, which is slow but works anywhere.
package main
