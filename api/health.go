package api

import (
	"fmt"
	"time"

	"pgha/internal/base/remedy"
	"pgha/internal/gate"
	"pgha/internal/model/pki"
)

// Thresholds that status, doctor and the alert rules share. "go test ./api -update" writes them into the rules.
const (
	// WraparoundWarning and WraparoundCritical are ages of transaction or multixact IDs.
	WraparoundWarning  = 1_000_000_000
	WraparoundCritical = 1_600_000_000
	// wraparoundStop is the age at which PostgreSQL assigns no more transaction or multixact IDs.
	wraparoundStop = 1<<31 - 1 - 3_000_000
	// ConnectionsWarning and ConnectionsCritical are percentages of the connection slots that clients may use.
	ConnectionsWarning  = 85
	ConnectionsCritical = 95
	// DiskCritical and InodesCritical are the free percentages below which a file system is nearly full.
	DiskCritical   = 5
	InodesCritical = 2
	// SlotWarning is the percentage of the data disk at which a slot's WAL is reported: half of the most that a slot may retain.
	SlotWarning = 15
	// EtcdSizeWarning is a percentage of etcd's quota.
	EtcdSizeWarning = 80
	// CertificateWarning is the remaining lifetime at which a certificate's renewal is long overdue.
	CertificateWarning = pki.LeafLifetime / 6
	// ArchiveMaxDelay is how long WAL may wait to be archived.
	ArchiveMaxDelay = 10 * time.Minute
	// BackupMaxAge allows for one backup a day, and RestoreCheckMaxAge for one check a week.
	BackupMaxAge       = 26 * time.Hour
	RestoreCheckMaxAge = 14 * 24 * time.Hour
	// StoreKeyWarning is the remaining lifetime at which the access key of a backup repository is reported.
	StoreKeyWarning = 14 * 24 * time.Hour
)

// The rules below are shared: doctor applies them to its own measurements, which it has even if the daemon is down.

// IsDiskLow reports whether a file system is nearly full.
func IsDiskLow(free, size uint64) bool { return float64(free)*100 < float64(size)*DiskCritical }

// HasFewInodes reports whether a file system has nearly run out of inodes.
func HasFewInodes(free, total uint64) bool { return free < total/100*InodesCritical }

// RetainsMuchWAL reports whether a slot retains a large share of the data disk. A size of 0 means unknown.
func RetainsMuchWAL(retained, diskSize uint64) bool {
	return diskSize > 0 && retained >= diskSize/100*SlotWarning
}

// CountVoters returns the number of etcd voters, and how many of them can vote now.
func CountVoters(members []MemberStatus) (voters, answering int) {
	for _, m := range members {
		if m.Voter() {
			voters++
		}
		if m.Votes() {
			answering++
		}
	}
	return voters, answering
}

// AdmitsWriters reports whether the gate is known to be open for writes.
func (g *GateReport) AdmitsWriters() bool {
	return g != nil && g.Open && g.OpenAs == string(gate.ModeOwner)
}

// ClosedGate returns a condition if the primary's gate is known to admit no writers.
func ClosedGate(primary string, g *GateReport) Conditions {
	if g == nil || g.AdmitsWriters() {
		return nil
	}
	message := "the fencing gate of the primary " + primary + " is closed" + Paren(g.Why)
	return Conditions{CodeGateShut.New(message, "wait; if it stays closed: pgha help no-primary").On(primary)}
}

// ChecksumFailures returns a condition if PostgreSQL has read damaged pages.
func ChecksumFailures(count int64) Conditions {
	if count <= 0 {
		return nil
	}
	message := fmt.Sprintf("PostgreSQL reports %d page checksum failures", count)
	return Conditions{CodeChecksumFailures.New(message, RepairCommand)}
}

// LostSlot returns the condition for a replication slot whose WAL was removed.
func LostSlot(node, slot string) Condition {
	drop := fmt.Sprintf(`pgha psql --node %s -c "SELECT pg_drop_replication_slot('%s')"`, node, slot) // slot names need no quoting
	return CodeSlotLost.New("replication slot "+slot+" has lost required WAL", "its consumer needs a new copy; drop the slot: "+drop)
}

// Wraparound returns a condition if the oldest database is close to ID wraparound. ids names the kind of ID.
func Wraparound(database, ids string, age int64) Conditions {
	if age <= WraparoundWarning {
		return nil
	}
	message := fmt.Sprintf("the %s ID age of database %q is %d million, and wraparound protection stops writes at %d million",
		ids, database, age/1_000_000, wraparoundStop/1_000_000)
	c := CodeWraparound.New(message, "end old transactions, prepared ones too, and drop unused replication slots, then: pgha psql -d "+
		remedy.Quote(database)+" -c 'VACUUM (FREEZE)'")
	c.BlocksWrites = age >= wraparoundStop
	return Conditions{c.CriticalIf(age > WraparoundCritical)}
}

// ConnectionUsage returns a condition if at least minPercent of the connection slots are in use.
func ConnectionUsage(used, slots, minPercent int) Conditions {
	if slots <= 0 || used*100 < slots*minPercent {
		return nil
	}
	message := fmt.Sprintf("%d of %d connection slots are in use, and new clients are refused at the limit", used, slots)
	c := CodeConnectionsExhausted.New(message, "close sessions or raise max_connections: pgha doctor explain connections")
	if used*100 < slots*ConnectionsCritical {
		c.Severity = SeverityWarning
	}
	return Conditions{c}
}

// ExpiringCertificates returns a condition for each of a node's certificates that was not renewed in time.
func ExpiringCertificates(node string, certs []CertReport, trusted []CAReport, now time.Time) (out Conditions) {
	for _, c := range certs {
		left := c.NotAfter.Sub(now)
		if left >= CertificateWarning {
			continue
		}
		message, remedy :=
			fmt.Sprintf("certificate %s expires in %s and was not renewed", c.Role, left.Round(time.Hour)), "pgha cert renew "+node
		if left <= 0 {
			message = fmt.Sprintf("certificate %s expired %s ago", c.Role, Age(-left))
		}
		if left <= 0 && c.Role == pki.RoleWitness {
			remedy = replaceWitness(node)
		}
		if len(trusted) > 0 && !c.NotAfter.Before(trusted[0].NotAfter) {
			remedy = "it expires with the CA: pgha rotate ca"
		}
		if c.Role == pki.RoleServer {
			message, remedy = serverCertExpiry(left)
		}
		out = append(out, CodeCertificateExpiring.New(message, remedy).About(string(c.Role)).CriticalIf(left <= 0))
	}
	return out
}

// SubjectLockedOut marks a [CodeMemberUnreachable] whose node runs, but fails at TLS because of a clock or a certificate's dates.
const SubjectLockedOut = "tls"

// InvalidNodeCertificate returns the condition of a node whose own certificate is outside its validity at the time now.
func InvalidNodeCertificate(node string, role pki.Role, v pki.Validity, now time.Time) Condition {
	message := "the certificate of " + node + " expired on " + v.NotAfter.UTC().Format(time.DateOnly)
	if now.Before(v.NotBefore) {
		message = "the certificate of " + node + " is not valid until " + v.NotBefore.UTC().Format(time.DateTime) + " UTC"
	}
	remedy := "a data node renews it by itself; if this lasts, run on " + node + ": pgha logs"
	if role == pki.RoleWitness {
		remedy = replaceWitness(node)
	}
	return CodeCertificateExpiring.New(message, remedy).On(node).About(string(role)).CriticalIf(true)
}

// replaceWitness is the remedy for a witness that can no longer authenticate, which a renewal requires.
func replaceWitness(node string) string {
	return "the witness must be replaced: run pgha reset --force on " + node + ", then on a data node: pgha member replace " + node
}

// Condition describes the missing dependency. It is critical if the node would fail as the primary.
func (l Lack) Condition() Condition {
	return CodeDependencyMissing.New(l.What+": "+l.Text, l.Mend).About(l.What).CriticalIf(l.Fails != "")
}

// UnsafeSettings returns a condition for each danger. That of a single role or database may be intended, so it is a warning.
func (e *Evidence) UnsafeSettings() (out Conditions) {
	if e == nil {
		return nil
	}
	for _, d := range e.Dangers {
		c := CodeUnsafeSetting.New(d.Short()+": "+d.Harm, d.Command).About(d.Name + Paren(d.Whose))
		out = append(out, c.CriticalIf(d.Commits && d.Whose == ""))
	}
	return out
}

// ReplayStalled returns for how many seconds WAL replay has been stalled, or 0.
func (e *Evidence) ReplayStalled() int {
	if e == nil {
		return 0
	}
	return e.ReplayStalledSeconds
}
