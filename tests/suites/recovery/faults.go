package recovery

import "pgha/tests/kit/clustertest"

// DataDisk must be a mount point on the data nodes for the fault Unmounted.
const DataDisk = "/var/lib/pgha/postgres"

// Scripts for a host. $0 is the directory of its snapshot.
const (
	eraseHost      = `find /etc/pgha /var/lib/pgha -mindepth 1 ! -path ` + DataDisk + ` -delete`
	takeSnapshot   = `cp -a /etc/pgha "$0"/etc; cp -a /var/lib/pgha "$0"/lib`
	revertHost     = eraseHost + `; cp -aT "$0"/etc /etc/pgha; cp -aT "$0"/lib /var/lib/pgha`
	unmountDisk    = `mkdir /run/disk; mount --move ` + DataDisk + ` /run/disk`
	mountDisk      = `mount --move /run/disk ` + DataDisk
	deleteSetAside = `cd /var/lib/pgha; rm -rf reset-* etcd-generation* postgres/reset-* postgres/*/data.aside-*`
)

// remains says how much a fault leaves of some files.
type remains int

const (
	everything remains = iota
	untilSnapshot
	nothing
)

// Fault is what happens to one member. All but Intact begin with a power cut.
type Fault struct {
	name      string
	script    string // runs after the power cut, before pgha starts
	staysOff  bool
	needsData bool    // does not apply to a witness
	data      remains // PostgreSQL's data directory
	keepsWAL  bool    // pg_wal survives the data, and continues the archive
	isEarly   bool    // the host is cut off from the last commits by an earlier power cut
	disk      remains // the local repository, and what the node knows about its peers
}

// The faults.
var (
	Intact    = Fault{name: "intact"}
	Off       = Fault{name: "off", staysOff: true}
	Lost      = Fault{name: "lost", staysOff: true, data: nothing, disk: nothing}
	NoData    = Fault{name: "nodata", script: "rm -r " + clustertest.DataDir, needsData: true, data: nothing}
	NoEtcd    = Fault{name: "noetcd", script: "rm -r /var/lib/pgha/etcd"}
	Reverted  = Fault{name: "reverted", script: revertHost, data: untilSnapshot, disk: untilSnapshot}
	Unmounted = Fault{name: "unmounted", script: unmountDisk, needsData: true}

	allFaults = []Fault{Intact, Off, Lost, NoData, NoEtcd, Reverted, Unmounted}

	// Behind applies only to a replica, and not in strict mode.
	Behind = Fault{name: "behind", isEarly: true, data: untilSnapshot, disk: untilSnapshot}

	// brokenFaults leave a data directory that cannot serve.
	brokenFaults = []Fault{
		broken("nobase", "rm -r base"),
		broken("nocontrol", "rm -r global"),
		broken("noxact", "rm pg_xact/*"),
		broken("nodatabases", "rm -r $(ls -d base/* | grep -vx base/1)"),
		{name: "nowal", script: inDataDir + "find pg_wal/ -type f -delete", needsData: true, data: nothing},
	}
)

var inDataDir = "cd " + clustertest.DataDir + "; "

func broken(name, script string) Fault {
	return Fault{name: name, script: inDataDir + script, needsData: true, data: nothing, keepsWAL: true}
}
