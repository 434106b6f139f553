package doctor

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"pgha/api"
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
		ID: checkLoad, Group: "host", Subject: "whether the host keeps up with its work", needs: []string{srcKernel},
		Impact: "On an overloaded host everything answers late: the primary's renewals, without which clients are shut out, and these checks.",
		Remedy: "See what runs: top; what waits for the disk is in state D. If it is PostgreSQL, look for the queries: SELECT state, query FROM pg_stat_activity in pgha psql. Longer timers bridge it: pgha config set profile=steady.",
		node: func(_ *Observation, f *Facts) verdict {
			k := f.Kernel
			if k.Load < float64(k.CPUs*maxLoadPerCPU) {
				return verdict{}
			}
			v := warn(fmt.Sprintf("it is overloaded: %.0f processes want to work at a time, and there are %s",
				k.Load, formatCount(k.CPUs, "processor", "processors")), "top").onNode()
			if slices.Contains(slices.Collect(maps.Values(f.Unread)), timeoutReason) || f.WAL.Typical > SlowWrite/2 {
				v.severity = Critical // the load already causes delays
			}
			return v
		},
	},
	{
		ID: checkDisk, Group: "host", Subject: "free space on the disks", needs: []string{srcDisks},
		Impact: "PostgreSQL stops when its disk is full, and etcd does too.",
		Remedy: "See what takes the space: du -axh --max-depth=2 DIRECTORY | sort -h | tail. Never delete anything in pg_wal; slots and a failing archive command keep it there (pgha doctor). Old data directories can go.",
		node: func(_ *Observation, f *Facts) verdict {
			var vs []verdict
			for _, d := range f.Disks {
				vs = append(vs, decideDisk(d, f.Files.Aside))
			}
			return combine(vs...)
		},
	},
	{
		ID: "disk-files", Group: "host", Subject: "files that may still be made on the disks", needs: []string{srcDisks},
		Impact: "A disk without free inodes is full, whatever space it has.",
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
		ID: "disk-speed", Group: "host", Subject: "how fast etcd's disk makes writes durable",
		needs: []string{srcWAL}, causes: []string{checkLoad, checkDisk},
		Impact: "Each renewal of the primary waits for such a write on a majority of the nodes; if it takes too long, clients are shut out without need.",
		Remedy: "Give /var/lib/pgha a disk of its own, or a faster one, or use longer timers: pgha config set profile=steady.",
		node:   func(_ *Observation, f *Facts) verdict { return decideDiskLatency(f.WAL) },
	},
	{
		ID: "etcd-size", Group: "host", Subject: "etcd's size and alarms", needs: []string{srcPgha}, causes: []string{checkDisk},
		Impact: "At its limit etcd takes no more writes, and so no failover is possible.",
		Remedy: "pgha keeps little in etcd, makes room by itself and ends etcd's alarms within seconds. If one lasts, see why: pgha logs etcd. " +
			"If what is in use fills it, systemctl restart pgha, on one node after the other, doubles the room.",
		node: func(_ *Observation, f *Facts) verdict {
			e := f.Pgha.Etcd
			if len(e.Alarms) > 0 {
				return critical("etcd has raised an alarm: "+joinTruncated(e.Alarms), "pgha logs etcd").onNode()
			}
			if e.DBInUse > etcdQuota*8/10 {
				return warn(fmt.Sprintf("etcd holds %s of %s", config.FormatBytes(uint64(e.DBInUse)), config.FormatBytes(etcdQuota)),
					"pgha logs etcd").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "memory", Group: "host", Subject: "free memory", needs: []string{srcMemory},
		Impact: "When it is used up the kernel kills processes, most likely PostgreSQL's.",
		Remedy: "See who uses it: ps aux --sort -rss | head. Lower what PostgreSQL is sized to: pgha config set memory=SIZE --node NODE.",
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
		ID: "memory-size", Group: "host", Subject: "what PostgreSQL is sized to, against the memory there is",
		needs: []string{srcMemory, srcSettings}, dataOnly: true,
		Impact: "A PostgreSQL that counts on more memory than there is gets killed under load.",
		Remedy: "pgha config unset memory --node NODE sizes it to the host.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Settings.Memory <= f.Memory.Total+f.Memory.Total/20 {
				return verdict{}
			}
			return warn(fmt.Sprintf("PostgreSQL is sized to %s, the host has %s",
				config.FormatBytes(f.Settings.Memory), config.FormatBytes(f.Memory.Total)), "pgha config unset memory --node "+f.Node)
		},
	},
	{
		ID: "swap", Group: "host", Subject: "memory that is swapped out", needs: []string{srcMemory}, causes: []string{"memory"},
		Impact: "A database or an etcd that waits for its own memory answers too late.",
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
		ID: "overcommit", Group: "host", Subject: "whether the kernel promises more memory than there is",
		needs: []string{srcMemory}, dataOnly: true,
		Impact: "If it promises without limit, it takes the memory back by killing PostgreSQL. With a strict limit that is reached, PostgreSQL gets none.",
		Remedy: "sysctl vm.overcommit_memory=0, or 2 with a vm.overcommit_ratio that fits; and in /etc/sysctl.d.",
		node: func(_ *Observation, f *Facts) verdict {
			m := f.Memory
			switch {
			case m.Overcommit == 1:
				return warn("the kernel promises memory without limit (vm.overcommit_memory=1)",
					"sysctl vm.overcommit_memory=0, and in /etc/sysctl.d").onNode()
			case m.Overcommit == 2 && m.CommitLimit > 0 && m.Committed*10 > m.CommitLimit*9:
				return critical(fmt.Sprintf("%s of the %s that the kernel promises are taken", config.FormatBytes(m.Committed),
					config.FormatBytes(m.CommitLimit)), "raise vm.overcommit_ratio: pgha doctor explain overcommit").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "huge-pages", Group: "host", Subject: "huge pages that are reserved and not used", needs: []string{srcMemory},
		dataOnly: true, causes: []string{checkPostgres, checkProcesses},
		Impact: "That memory is lost to everything else.",
		Remedy: "Reserve as many as PostgreSQL needs (SHOW shared_memory_size_in_huge_pages), then restart it; or none: sysctl vm.nr_hugepages=0.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Memory.HugeFree <= f.Memory.Total/20 || f.Memory.HugeFree < f.Memory.HugeTotal/2 {
				return verdict{}
			}
			return warn(fmt.Sprintf("%s are reserved as huge pages, and %s of it are not used",
				config.FormatBytes(f.Memory.HugeTotal), config.FormatBytes(f.Memory.HugeFree)), "pgha doctor explain huge-pages")
		},
	},
	{
		ID: "open-files", Group: "host", Subject: "how many files may be open", needs: []string{srcKernel},
		Impact: "Each connection and each table takes some; without them clients are refused.",
		Remedy: "Raise fs.file-max with sysctl, or take a lower LimitNOFILE out of the unit: systemctl edit pgha.",
		node: func(_ *Observation, f *Facts) verdict {
			k := f.Kernel
			switch {
			case k.FilesMax > 0 && k.FilesOpen > k.FilesMax/10*8:
				return critical(fmt.Sprintf("%d of %d files that the kernel allows are open", k.FilesOpen, k.FilesMax),
					"raise fs.file-max with sysctl").onNode()
			case k.DaemonFiles > 0 && k.DaemonFiles < minOpenFiles:
				return warn(fmt.Sprintf("pgha and what it starts may open %d files each: %d is little", k.DaemonFiles, minOpenFiles),
					"raise LimitNOFILE: systemctl edit pgha").onNode()
			}
			return verdict{}
		},
	},
	{
		ID: "backlog", Group: "host", Subject: "how many connections may wait to be taken", needs: []string{srcKernel}, dataOnly: true,
		Impact: "After a failover all clients connect at once; what does not fit is dropped, and tried again a second later.",
		Remedy: "sysctl net.core.somaxconn=4096, and in /etc/sysctl.d. It is the kernel's default: something has lowered it.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Kernel.Backlog >= minBacklog {
				return verdict{}
			}
			return warn(fmt.Sprintf("%d connections may wait (net.core.somaxconn)", f.Kernel.Backlog),
				"sysctl net.core.somaxconn=4096, and in /etc/sysctl.d").onNode()
		},
	},
	{
		ID: "reboot", Group: "host", Subject: "updates that wait for a reboot", needs: []string{srcKernel},
		Impact: "Until then the old kernel runs, with what was fixed in the new one.",
		Remedy: "Reboot the hosts one after the other, each when pgha status says HEALTHY: pgha help os-update.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Kernel.RebootRequired {
				return verdict{}
			}
			return note("an update waits for a reboot", "reboot, one host after the other").onNode()
		},
	},
}

// decideDisk is critical by the same rule as status, and warns earlier: when free space is below both 15% and 50 GiB.
func decideDisk(d Disk, oldDataDirs []string) verdict {
	text := fmt.Sprintf("the disk of %s (%s) has %s left of %s", d.What, d.Path, config.FormatBytes(d.Free), config.FormatBytes(d.Size))
	remedy := "du -axh --max-depth=2 " + d.Path + " | sort -h | tail"
	if len(oldDataDirs) > 0 && strings.Contains(d.What, servicePostgres) {
		remedy = "old data is still there; unless you need it, as for commits that a failover lost: rm -r " + strings.Join(oldDataDirs, " ")
	}
	switch {
	case api.IsDiskLow(d.Free, d.Size):
		return critical(text, remedy).onNode()
	case d.Free < min(d.Size*15/100, 50*gib):
		return warn(text, remedy).onNode()
	}
	return verdict{}
}

func decideDiskLatency(w DiskLatency) verdict {
	switch {
	case w.Error != "":
		return critical("nothing can be written where etcd keeps its data: "+w.Error, "journalctl -k, for errors of the disk").onNode()
	case w.Typical > SlowWrite/2:
		return critical(fmt.Sprintf("a small write takes %s", formatDuration(w.Typical)),
			"pgha config set profile=steady, or a faster disk")
	case w.Typical > SlowWrite/8:
		return warn(fmt.Sprintf("a small write takes %s", formatDuration(w.Typical)), "pgha config set profile=steady, or a faster disk")
	case w.Count >= 200 && w.Slow*100 > w.Count:
		return warn(fmt.Sprintf("%d of etcd's %d writes since pgha started took longer than %s",
			w.Slow, w.Count, formatDuration(SlowWrite)), "pgha config set profile=steady, or a faster disk")
	}
	return verdict{}
}
