//go:build full

package systemd_test

import (
	"fmt"
	"path/filepath"
	"strings"

	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
)

// The kinds of items that a fault breaks.
const (
	kindFile    = "file"
	kindPackage = "package"
	kindUnit    = "unit"
	kindPort    = "port"
	kindRole    = "role"
)

// faultDir holds the copy of the broken item, and the other files of the current fault.
const faultDir = "/root/fault"

// hostFault is one way to break one item. Its shell scripts run on the broken host, in faultDir.
type hostFault struct {
	kind, item, how string
	names           []string // status must mention one of them

	exists  string // fails if the host does not have the item
	inject  string // runs once, while pgha runs
	damage  string // runs after inject, and again when pgha has stopped, so that its shutdown cannot undo the fault
	isWhole string // succeeds if the item works
	undo    string // puts the item back
	cleanUp string // removes what inject has added
}

// withVariables defines shell variables for all scripts.
func (f hostFault) withVariables(format string, args ...any) hostFault {
	for _, script := range []*string{&f.exists, &f.inject, &f.damage, &f.isWhole, &f.undo, &f.cleanUp} {
		*script = fmt.Sprintf(format, args...) + "\n" + *script
	}
	return f
}

// fileFaults break a file or a directory.
func fileFaults(path string) []hostFault {
	// Files vanish from the directories of running programs.
	const keep = `cp -a "$path" copy || test -e copy`
	const putBack = `mkdir -p "${path%/*}" && cp -aT --remove-destination copy "$path"`
	const hasContent = `if [ -d "$path" ]; then test -n "$(ls -A "$path")"; else test -s "$path"; fi`
	// The file of a running program can only be replaced.
	const emptyFile = `truncate -s 0 "$path" || install -m 755 /dev/null "$path"`
	faults := []hostFault{
		{how: "deleted", exists: `test -e "$path"`, inject: keep, isWhole: `test -e "$path"`, undo: putBack,
			damage: `rm -rf "$path" || rm -rf "$path"`},
		{how: "emptied", exists: hasContent, inject: keep, isWhole: hasContent, undo: putBack,
			damage: `if [ -d "$path" ]; then find "$path" -mindepth 1 -delete || find "$path" -mindepth 1 -delete; else ` + emptyFile + `; fi`},
		{how: "unreadable", exists: `test -e "$path"`, inject: `stat -Lc %a "$path" >mode`, damage: `chmod 000 "$path"`,
			isWhole: `test "$(stat -Lc %a "$path")" != 0`, undo: `chmod "$(cat mode)" "$path"`},
	}
	for i, f := range faults {
		f.kind, f.item, f.names = kindFile, path, []string{path}
		if base := filepath.Base(path); strings.Contains(base, ".") {
			f.names = append(f.names, base)
		}
		faults[i] = f.withVariables("path=%s", remedy.Quote(path))
	}
	return faults
}

// packageFaults remove a package, or break its main file. file may be empty.
func packageFaults(name, file string) []hostFault {
	const listInstalled = `dpkg-query -W -f '${db:Status-Status} ${Package}\n' | sed -n 's/^installed //p'`
	const isInstalled = listInstalled + ` | grep -x "$name"`
	removed := hostFault{
		how: "removed", exists: isInstalled, isWhole: isInstalled,
		inject: listInstalled + ` >before; apt-get remove --yes --allow-change-held-packages "$name"`,
		// apt also removes the packages that depend on this one. Some of them are of no concern to pgha.
		cleanUp: `lost=$(` + listInstalled + ` | grep -vxFf - before) || exit 0; apt-get install --yes --no-install-recommends $lost`,
	}
	faults := []hostFault{removed.withVariables("name=%s", remedy.Quote(name))}
	names := []string{name}
	if file != "" {
		faults, names = append(faults, fileFaults(file)...), append(names, file)
	}
	for i := range faults {
		faults[i].kind, faults[i].item, faults[i].names = kindPackage, name, names
	}
	return faults
}

// unitFaults keep a unit from starting at boot.
func unitFaults(path string) []hostFault {
	unit := filepath.Base(path)
	var faults []hostFault
	for _, f := range []hostFault{
		{how: "deleted", damage: `rm -f "$path"`},
		{how: "emptied", damage: `: >"$path"`},
		{how: "masked", damage: `ln -sf /dev/null "$path"`},
		{how: "disabled", damage: `rm -f /etc/systemd/system/*.wants/"$unit"`},
	} {
		f.kind, f.item, f.names = kindUnit, unit, []string{unit}
		f.exists = `test -e "$path"`
		f.inject = `cp -a "$path" copy`
		f.isWhole = `test -s "$path" && test "$(systemctl is-enabled "$unit")" = enabled`
		f.undo = `cp -a --remove-destination copy "$path" && systemctl enable "$unit"`
		faults = append(faults, f.withVariables("path=%s unit=%s", remedy.Quote(path), remedy.Quote(unit)))
	}
	return faults
}

// occupyPort installs a service that has the port before pgha starts, and closes each connection.
const occupyPort = `cat >/usr/local/bin/other-service <<END
#!/usr/bin/python3
import os, socket
server = socket.create_server(("", $port))
if os.fork() == 0:
    while True:
        server.accept()[0].close()
END
chmod 755 /usr/local/bin/other-service
cat >/etc/systemd/system/other.service <<END
[Unit]
Before=pgha.service
[Service]
Type=forking
ExecStart=/usr/local/bin/other-service
Restart=always
[Install]
WantedBy=multi-user.target
END
systemctl enable --no-reload other.service`

// blockPort configures Debian's nftables.service to drop the port's packets from the next boot on.
const blockPort = `command -v nft || apt-get install --yes nftables
cat >/etc/nftables.conf <<END
flush ruleset
table inet filter {
	chain input {
		type filter hook input priority filter; policy accept;
		$exception
		tcp dport $port drop
	}
}
END
systemctl enable --no-reload nftables.service`

// portFaults give a port to another service, or block it in another firewall.
func portFaults(port cluster.Port) []hostFault {
	// Firewalls usually exempt the loopback interface, but etcd's clients use no other.
	exception := "iif lo accept"
	if port.Name == "etcd_client" {
		exception = ""
	}
	faults := []hostFault{
		{how: "occupied", inject: occupyPort, isWhole: `! systemctl is-active other.service`,
			cleanUp: `systemctl stop other.service; rm -f /etc/systemd/system/other.service /etc/systemd/system/*.wants/other.service`},
		{how: "blocked", inject: blockPort,
			isWhole: `rules=$(nft list table inet filter)
				! echo "$rules" | grep "dport $port drop" || echo "$rules" | grep "$port.*accept"`,
			cleanUp: `systemctl disable --no-reload nftables.service; nft add table inet filter; nft delete table inet filter`},
	}
	for i, f := range faults {
		f.kind, f.item, f.names = kindPort, port.Name, []string{fmt.Sprint(*port.Number)}
		faults[i] = f.withVariables("port=%d exception=%s", *port.Number, remedy.Quote(exception))
	}
	return faults
}

// roleFunctions query the primary. rights prints what a role may do.
const roleFunctions = `sql() { PGCONNECT_TIMEOUT=10 pgha psql -XAtq -v ON_ERROR_STOP=1 "$@"; }
rights() {
	sql -c "SELECT rolcanlogin, rolsuper, rolreplication, (SELECT count(*) FROM pg_auth_members WHERE member = r.oid),
		(SELECT count(*) FROM pg_shdepend WHERE refobjid = r.oid) FROM pg_roles r WHERE rolname = '$role'"
}
password() { sql -c "SELECT rolpassword FROM pg_authid WHERE rolname = '$role'"; }
revoke() {
	sql -c 'SELECT datname FROM pg_database WHERE datallowconn' >databases
	while IFS= read -r database; do
		sql -d "$database" -c "DROP OWNED BY $role" </dev/null
	done <databases
}`

// roleFaults damage a database role.
func roleFaults(role string) []hostFault {
	const hasRights = `test "$(rights)" = "$(cat rights)"`
	faults := []hostFault{
		{how: "nologin", inject: `sql -c "ALTER ROLE $role NOLOGIN"`, isWhole: hasRights, undo: `sql -c "ALTER ROLE $role LOGIN"`},
	}
	// PostgreSQL neither drops nor demotes its first superuser. pgha uses no password for that role.
	if role != "postgres" {
		faults = append(faults,
			hostFault{how: "password", inject: `password >old; sql -c "ALTER ROLE $role PASSWORD 'another'"; password >new`,
				isWhole: `now=$(password) && test "$now" != "$(cat new)"`, undo: `sql -c "ALTER ROLE $role PASSWORD '$(cat old)'"`},
			// pgha may have granted rights again since revoke, so one transaction removes them and the role.
			hostFault{how: "dropped", inject: `revoke; sql -c "DROP OWNED BY $role; DROP ROLE $role"`, isWhole: hasRights},
			hostFault{how: "stripped", isWhole: hasRights, inject: `revoke; sql -c "ALTER ROLE $role NOSUPERUSER NOREPLICATION"
				for group in $(sql -c "SELECT roleid::regrole FROM pg_auth_members WHERE member = '$role'::regrole"); do
					sql -c "REVOKE $group FROM $role"
				done`})
	}
	for i, f := range faults {
		f.kind, f.item, f.names = kindRole, role, []string{role}
		f.exists = `rights >rights && test -s rights`
		faults[i] = f.withVariables("role=%s\n%s", remedy.Quote(role), roleFunctions)
	}
	return faults
}
