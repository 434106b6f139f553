package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/diskcheck"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/host"
	"pgha/internal/model/config"
)

const (
	mib = 1 << 20
	gib = 1 << 30

	// SlowWrite is the fsync latency above which a disk delays the primary's lease renewals.
	SlowWrite = 512 * time.Millisecond

	// etcdQuota is the size at which etcd refuses writes.
	etcdQuota = 256 * mib

	minOpenFiles = 16384
	minBacklog   = 1024
)

const maxLoadPerCPU = 4

var hostChecks = []Check{
	{
		ID: checkLoad, Group: "host", Subject: "the host's load average", needs: []string{srcKernel},
		Impact: "Overload delays these checks and the primary's lease renewals. If the write lease expires, clients are blocked.",
		Remedy: "Check the processes with top; state D means waiting for disk I/O. For PostgreSQL, list the queries: SELECT state, " +
			"query FROM pg_stat_activity in pgha psql. Longer timeouts tolerate more load: " + profileChoice,
		node: func(_ *Observation, f *Facts) verdict {
			k := f.Kernel
			if k.Load < float64(k.CPUs*maxLoadPerCPU) {
				return verdict{}
			}
			v := warn(fmt.Sprintf("the host is overloaded: load average %.0f on %s",
				k.Load, formatCount(k.CPUs, "CPU", "CPUs")), "top").onNode()
			if slices.Contains(slices.Collect(maps.Values(f.Unread)), timeoutReason) || f.WAL.Typical > SlowWrite/2 {
				v.severity = Critical // the load already causes delays
			}
			return v
		},
	},
	{
		ID: checkDisk, Group: "host", Subject: "free space on the disks", needs: []string{srcDisks},
		Impact: "PostgreSQL stops when its disk is full, and etcd does too.",
		Remedy: "Check the disk usage: du -axh --max-depth=2 DIRECTORY | sort -h | tail. Never delete anything in pg_wal; " +
			"slots and a failing archive command retain WAL (pgha doctor). Old data directories can be deleted.",
		node: func(_ *Observation, f *Facts) verdict {
			var vs []verdict
			for _, d := range f.Disks {
				vs = append(vs, decideDisk(d, f.Files.deletable()))
			}
			return combine(vs...)
		},
	},
	temporaryDiskCheck,
	{
		ID: "disk-failed", Group: "host", Subject: "that no disk has failed",
		Impact: "PostgreSQL and etcd stop when their file system returns I/O errors or turns read-only.",
		Remedy: "Read the kernel's log on that host. Reboot it if the device works again; otherwise repair or replace the disk.",
		cluster: func(o *Observation) verdict { // the status also covers a node whose daemon has exited
			var vs []verdict
			for _, c := range o.Status.ActiveConditions().With(api.CodeDiskFailed) {
				vs = append(vs, critical(c.Node+": "+c.Message, diskcheck.Remedy))
			}
			return combine(vs...)
		},
	},
	{
		ID: "disk-files", Group: "host", Subject: "free inodes on the disks", needs: []string{srcDisks},
		Impact: "Without free inodes no file can be created, even if there is free space.",
		Remedy: "Find the directory with too many files: du --inodes -x DIRECTORY | sort -n | tail.",
		node: func(_ *Observation, f *Facts) verdict {
			var vs []verdict
			for _, d := range f.Disks {
				if d.Inodes == 0 || d.FreeInodes*10 >= d.Inodes {
					continue
				}
				v := warn(fmt.Sprintf("the disk of %s (%s) has %d of %d inodes left", d.What, d.Path, d.FreeInodes, d.Inodes),
					"pgha doctor explain disk-files")
				if api.HasFewInodes(d.FreeInodes, d.Inodes) {
					v.severity = Critical
				}
				vs = append(vs, v)
			}
			return combine(vs...)
		},
	},
	{
		ID: "disk-speed", Group: "host", Subject: "the fsync latency of etcd's disk",
		needs: []string{srcWAL}, causes: []string{checkLoad, checkDisk},
		Impact: "Each lease renewal of the primary waits for a write on a quorum of nodes; slow writes can block clients unnecessarily.",
		Remedy: "Move /var/lib/pgha to a dedicated or faster disk, or use longer timeouts: " + profileChoice,
		node:   func(_ *Observation, f *Facts) verdict { return decideDiskLatency(f.WAL, f.Pgha.Settings.Profile) },
	},
	{
		ID: "etcd-size", Group: "host", Subject: "etcd's size and alarms", needs: []string{srcPgha}, causes: []string{checkDisk},
		Impact: "At its quota etcd rejects writes, so no failover is possible.",
		Remedy: "pgha stores little in etcd, reclaims space automatically and clears alarms within seconds. If an alarm persists, " +
			"see why: pgha logs etcd. If live data fills etcd, systemctl restart pgha on one node at a time doubles the quota.",
		node: func(o *Observation, f *Facts) verdict {
			if alarm := fromReport(api.CodeEtcdAlarm)(o, f); alarm.severity != OK {
				return alarm.onNode()
			}
			if e := f.Pgha.Etcd; e.DBInUse > etcdQuota*api.EtcdSizeWarning/100 {
				return warn(fmt.Sprintf("etcd holds %s of %s", config.FormatBytes(uint64(e.DBInUse)), config.FormatBytes(etcdQuota)),
					"pgha logs etcd").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "memory", Group: "host", Subject: "free memory", needs: []string{srcMemory},
		Impact: "When memory runs out, the kernel kills processes, most likely PostgreSQL's.",
		Remedy: "Check the memory usage: ps aux --sort -rss | head. Reduce PostgreSQL's memory: " +
			"pgha config set memory=SIZE --node NODE.",
		node: func(_ *Observation, f *Facts) verdict {
			m := f.Memory
			if m.Total == 0 || m.Available*10 >= m.Total {
				return verdict{}
			}
			v := warn(fmt.Sprintf("%s of %s memory are available", config.FormatBytes(m.Available), config.FormatBytes(m.Total)),
				"ps aux --sort -rss | head").onNode()
			if m.Available*25 < m.Total {
				v.severity = Critical
			}
			return v
		},
	},
	{
		ID: "memory-size", Group: "host", Subject: "that PostgreSQL's memory settings fit the host",
		needs: []string{srcMemory, srcSettings}, dataOnly: true,
		Impact: "If PostgreSQL is sized for more memory than the host has, it is killed under load.",
		Remedy: "pgha config unset memory --node NODE sizes PostgreSQL for the host.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Settings.Memory <= f.Memory.Total+f.Memory.Total/20 {
				return verdict{}
			}
			return warn(fmt.Sprintf("PostgreSQL is sized for %s, but the host has %s",
				config.FormatBytes(f.Settings.Memory), config.FormatBytes(f.Memory.Total)), "pgha config unset memory --node "+f.Node)
		},
	},
	{
		ID: "swap", Group: "host", Subject: "memory that is swapped out", needs: []string{srcMemory}, causes: []string{"memory"},
		Impact: "Swapping makes PostgreSQL and etcd respond too slowly.",
		Remedy: "Free memory first. Then: swapoff -a && swapon -a.",
		node: func(_ *Observation, f *Facts) verdict {
			used := f.Memory.SwapTotal - min(f.Memory.SwapFree, f.Memory.SwapTotal)
			if used <= gib || used*10 <= f.Memory.Total {
				return verdict{}
			}
			return warn(config.FormatBytes(used)+" of memory are swapped out", "pgha doctor explain swap")
		},
	},
	{
		ID: "overcommit", Group: "host", Subject: "the kernel's memory overcommit",
		needs: []string{srcMemory}, dataOnly: true,
		Impact: "With unlimited overcommit, the kernel reclaims memory by killing PostgreSQL. At a strict limit, " +
			"PostgreSQL's allocations fail.",
		Remedy: "sysctl vm.overcommit_memory=0, or 2 with a suitable vm.overcommit_ratio; persist the value in /etc/sysctl.d.",
		node: func(_ *Observation, f *Facts) verdict {
			m := f.Memory
			switch {
			case m.Overcommit == 1:
				return warn("the kernel overcommits memory without limit (vm.overcommit_memory=1)",
					"sysctl vm.overcommit_memory=0, and persist it in /etc/sysctl.d").onNode()
			case m.Overcommit == 2 && m.CommitLimit > 0 && m.Committed*10 > m.CommitLimit*9:
				return critical(fmt.Sprintf("%s of the kernel's commit limit of %s is in use", config.FormatBytes(m.Committed),
					config.FormatBytes(m.CommitLimit)), "raise vm.overcommit_ratio: pgha doctor explain overcommit").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "huge-pages", Group: "host", Subject: "huge pages that are reserved and not used", needs: []string{srcMemory},
		dataOnly: true, causes: []string{checkPostgres, checkProcesses},
		Impact: "Reserved huge pages are unavailable for other uses.",
		Remedy: "Reserve as many as PostgreSQL needs (SHOW shared_memory_size_in_huge_pages), then restart it; or none: sysctl vm.nr_hugepages=0.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Memory.HugeFree <= f.Memory.Total/20 || f.Memory.HugeFree < f.Memory.HugeTotal/2 {
				return verdict{}
			}
			return warn(fmt.Sprintf("%s is reserved as huge pages, of which %s is not used",
				config.FormatBytes(f.Memory.HugeTotal), config.FormatBytes(f.Memory.HugeFree)), "pgha doctor explain huge-pages")
		},
	},
	{
		ID: "open-files", Group: "host", Subject: "open file limits", needs: []string{srcKernel},
		Impact: "Connections and tables need file descriptors; when these run out, clients are refused.",
		Remedy: "Raise fs.file-max with sysctl, or remove a lower LimitNOFILE from the unit: systemctl edit pgha.",
		node: func(_ *Observation, f *Facts) verdict {
			k := f.Kernel
			switch {
			case k.FilesMax > 0 && k.FilesOpen > k.FilesMax/10*8:
				return critical(fmt.Sprintf("%d of %d files that the kernel allows are open", k.FilesOpen, k.FilesMax),
					"raise fs.file-max with sysctl").onNode()
			case k.DaemonFiles > 0 && k.DaemonFiles < minOpenFiles:
				return warn(fmt.Sprintf("pgha and its child processes may open %d files each; at least %d is recommended",
					k.DaemonFiles, minOpenFiles),
					"raise LimitNOFILE: systemctl edit pgha").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "backlog", Group: "host", Subject: "the size of the listen backlog", needs: []string{srcKernel}, dataOnly: true,
		Impact: "After a failover all clients connect at once; connections beyond the backlog are dropped and retried a second later.",
		Remedy: "Restore the kernel's default with sysctl net.core.somaxconn=4096, and persist it in /etc/sysctl.d.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Kernel.Backlog >= minBacklog {
				return verdict{}
			}
			return warn(fmt.Sprintf("the listen backlog is only %d connections (net.core.somaxconn)", f.Kernel.Backlog),
				"sysctl net.core.somaxconn=4096, and persist it in /etc/sysctl.d").onNode()
		},
	},
	securityUpdatesCheck,
	{
		ID: "reboot", Group: "host", Subject: "updates that require a reboot", needs: []string{srcKernel},
		Impact: "Until the reboot, the host runs the old kernel without the new fixes.",
		Remedy: "Reboot the hosts one after the other: pgha reboot --rolling.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Kernel.RebootRequired {
				return verdict{}
			}
			return note("an update requires a reboot", "reboot, one host after the other").onNode()
		},
	},
}

// decideDisk applies the rules of disk_low and disk_filling to every disk of the host.
func decideDisk(d Disk, oldDataDirs []string) verdict {
	text := fmt.Sprintf("the disk of %s (%s) has %s left of %s", d.What, d.Path, config.FormatBytes(d.Free), config.FormatBytes(d.Size))
	remedy := "du -axh --max-depth=2 " + d.Path + " | sort -h | tail"
	if len(oldDataDirs) > 0 && strings.Contains(d.What, servicePostgres) {
		remedy = "delete the old data, unless you need it to recover commits lost in a failover: rm -r " + strings.Join(oldDataDirs, " ")
	}
	switch {
	case api.IsDiskLow(d.Free, d.Size):
		return critical(text, remedy).onNode()
	case diskuse.Space{Free: d.Free, Total: d.Size}.NeedsWarning(false):
		return warn(text, remedy).onNode()
	}
	return verdict{}
}

// profileChoice is for pgha doctor explain, which does not know the current profile.
const profileChoice = "pgha config set profile=NAME, where steady waits longer than fast, and wide waits longest."

// longerTimeoutsOr advises the next profile with longer timeouts, if there is one, and another remedy.
func longerTimeoutsOr(profile, other string) string {
	switch profile {
	case "wide":
		return other
	case "steady":
		return "pgha config set profile=wide, or " + other
	}
	return "pgha config set profile=steady, or " + other
}

func decideDiskLatency(w DiskLatency, profile string) verdict {
	remedy := longerTimeoutsOr(profile, "move /var/lib/pgha to a dedicated or faster disk")
	switch {
	case w.Error != "":
		return critical("cannot write to etcd's data directory: "+w.Error, "check for disk errors: journalctl -k").onNode()
	case w.Typical > SlowWrite/2:
		return critical(fmt.Sprintf("a small write takes %s", formatDuration(w.Typical)), remedy)
	case w.Typical > SlowWrite/8:
		return warn(fmt.Sprintf("a small write takes %s", formatDuration(w.Typical)), remedy)
	case w.Count >= 200 && w.Slow*100 > w.Count:
		return warn(fmt.Sprintf("%d of etcd's %d writes since pgha started took longer than %s",
			w.Slow, w.Count, formatDuration(SlowWrite)), remedy)
	}
	return verdict{}
}

// srcDevices is separate from srcDisks because a tablespace on a network mount can hang.
const srcDevices = "block devices"

var temporaryDiskCheck = Check{
	ID: "temporary-disk", Group: "host", Subject: "data on Azure's temporary disk", needs: []string{srcDevices},
	Impact: "Azure erases the temporary disk when a VM is deallocated, resized or moved. If all data nodes stop, all copies are lost.",
	Remedy: "Do not deallocate the VMs. Attach a managed disk and move the directory to it, one node at a time: see pgha help azure. " +
		"For a backup repository, choose another one with pgha backup on STORE.",
	node: func(_ *Observation, f *Facts) verdict {
		var vs []verdict
		for _, dir := range append(slices.Clone(f.TemporaryDirs), f.Store.TemporaryDir) {
			if dir != "" {
				vs = append(vs, critical(host.TemporaryDiskError(dir).Error(), "pgha doctor explain temporary-disk"))
			}
		}
		return combine(vs...)
	},
}

// readTemporaryDirs lists the node's directories on a temporary disk, without their subdirectories.
func readTemporaryDirs(_ context.Context, s *localNode) (applyFunc, error) {
	var found []string
	for _, dir := range s.paths.DataPaths(s.state.Role, s.cfg.Postgres.DataDir) {
		if !slices.ContainsFunc(found, func(p string) bool { return strings.HasPrefix(dir, p+"/") }) && host.OnTemporaryDisk(dir) {
			found = append(found, dir)
		}
	}
	return func(f *Facts) { f.TemporaryDirs = found }, nil
}
