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

	// SlowWrite is above what a disk may take to make a small write durable: one that
	// is slower delays the primary's beats.
	SlowWrite = 512 * time.Millisecond

	// etcdQuota is the size at which etcd takes no more writes.
	etcdQuota = 256 * mib

	filesFew   = 16384
	backlogLow = 1024
)

// loadHigh is how many processes for each processor are too many.
const loadHigh = 4

var hostChecks = []Check{
	{
		ID: checkLoad, Group: "host", Looks: "whether the host keeps up with its work", needs: []string{srcKernel},
		Why:  "On an overloaded host everything answers late: the primary's renewals, without which clients are shut out, and these checks.",
		Mend: "See what runs: top; what waits for the disk is in state D. If it is PostgreSQL, look for the queries: SELECT state, query FROM pg_stat_activity in pgha psql. Longer timers bridge it: pgha config set profile=steady.",
		node: func(_ *Observation, f *Facts) verdict {
			k := f.Kernel
			if k.Load < float64(k.CPUs*loadHigh) {
				return verdict{}
			}
			v := warn(fmt.Sprintf("it is overloaded: %.0f processes want to work at a time, and there are %s", k.Load, number(k.CPUs, "processor", "processors")), "top").on()
			if slices.Contains(slices.Collect(maps.Values(f.Unread)), tooLate) || f.WAL.Typical > SlowWrite/2 {
				v.severity = Critical // it is too much already
			}
			return v
		},
	},
	{
		ID: checkDisk, Group: "host", Looks: "free space on the disks", needs: []string{srcDisks},
		Why:  "PostgreSQL stops when its disk is full, and etcd does too.",
		Mend: "See what takes the space: du -axh --max-depth=2 DIRECTORY | sort -h | tail. Never delete anything in pg_wal; slots and a failing archive command keep it there (pgha doctor). Old data directories can go.",
		node: func(_ *Observation, f *Facts) verdict {
			var vs []verdict
			for _, d := range f.Disks {
				vs = append(vs, decideDisk(d, f.Files.Aside))
			}
			return all(vs...)
		},
	},
	{
		ID: "disk-files", Group: "host", Looks: "files that may still be made on the disks", needs: []string{srcDisks},
		Why:  "A disk without free inodes is full, whatever space it has.",
		Mend: "Find the directory with too many files: du --inodes -x DIRECTORY | sort -n | tail.",
		node: func(_ *Observation, f *Facts) verdict {
			var vs []verdict
			for _, d := range f.Disks {
				if d.Files == 0 || d.Unused*10 >= d.Files {
					continue
				}
				v := warn(fmt.Sprintf("the disk of %s (%s) has %d of %d inodes left", d.What, d.Path, d.Unused, d.Files), "pgha doctor explain disk-files")
				if api.HasFewInodes(d.Unused, d.Files) {
					v.severity = Critical
				}
				vs = append(vs, v)
			}
			return all(vs...)
		},
	},
	{
		ID: "disk-speed", Group: "host", Looks: "how fast etcd's disk makes writes durable", needs: []string{srcWAL}, after: []string{checkLoad, checkDisk},
		Why:  "Each renewal of the primary waits for such a write on a majority of the nodes; if it takes too long, clients are shut out without need.",
		Mend: "Give /var/lib/pgha a disk of its own, or a faster one, or use longer timers: pgha config set profile=steady.",
		node: func(_ *Observation, f *Facts) verdict { return decideWAL(f.WAL) },
	},
	{
		ID: "etcd-size", Group: "host", Looks: "etcd's size and alarms", needs: []string{srcPgha}, after: []string{checkDisk},
		Why: "At its limit etcd takes no more writes, and so no failover is possible.",
		Mend: "pgha keeps little in etcd, makes room by itself and ends etcd's alarms within seconds. If one lasts, see why: pgha logs etcd. " +
			"If what is in use fills it, systemctl restart pgha, on one node after the other, doubles the room.",
		node: func(_ *Observation, f *Facts) verdict {
			e := f.Pgha.Etcd
			if len(e.Alarms) > 0 {
				return critical("etcd has raised an alarm: "+some(e.Alarms), "pgha logs etcd").on()
			}
			if e.DBInUse > etcdQuota*8/10 {
				return warn(fmt.Sprintf("etcd holds %s of %s", config.FormatBytes(uint64(e.DBInUse)), config.FormatBytes(etcdQuota)), "pgha logs etcd").on()
			}
			return verdict{}
		},
	},
	{
		ID: "memory", Group: "host", Looks: "free memory", needs: []string{srcMemory},
		Why:  "When it is used up the kernel kills processes, most likely PostgreSQL's.",
		Mend: "See who uses it: ps aux --sort -rss | head. Lower what PostgreSQL is sized to: pgha config set memory=SIZE --node NODE.",
		node: func(_ *Observation, f *Facts) verdict {
			m := f.Memory
			if m.Total == 0 || m.Available*10 >= m.Total {
				return verdict{}
			}
			v := warn(fmt.Sprintf("%s of %s memory are available", config.FormatBytes(m.Available), config.FormatBytes(m.Total)), "ps aux --sort -rss | head").on()
			if m.Available*25 < m.Total {
				v.severity = Critical
			}
			return v
		},
	},
	{
		ID: "memory-size", Group: "host", Looks: "what PostgreSQL is sized to, against the memory there is", needs: []string{srcMemory, srcSettings}, data: true,
		Why:  "A PostgreSQL that counts on more memory than there is gets killed under load.",
		Mend: "pgha config unset memory --node NODE sizes it to the host.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Settings.Memory <= f.Memory.Total+f.Memory.Total/20 {
				return verdict{}
			}
			return warn(fmt.Sprintf("PostgreSQL is sized to %s, the host has %s", config.FormatBytes(f.Settings.Memory), config.FormatBytes(f.Memory.Total)), "pgha config unset memory --node "+f.Node)
		},
	},
	{
		ID: "swap", Group: "host", Looks: "memory that is swapped out", needs: []string{srcMemory}, after: []string{"memory"},
		Why:  "A database or an etcd that waits for its own memory answers too late.",
		Mend: "Free memory first. Then: swapoff -a && swapon -a.",
		node: func(_ *Observation, f *Facts) verdict {
			used := f.Memory.SwapTotal - min(f.Memory.SwapFree, f.Memory.SwapTotal)
			if used <= gib || used*10 <= f.Memory.Total {
				return verdict{}
			}
			return warn(config.FormatBytes(used)+" of memory are swapped out", "pgha doctor explain swap")
		},
	},
	{
		ID: "overcommit", Group: "host", Looks: "whether the kernel promises more memory than there is", needs: []string{srcMemory}, data: true,
		Why:  "If it promises without limit, it takes the memory back by killing PostgreSQL. With a strict limit that is reached, PostgreSQL gets none.",
		Mend: "sysctl vm.overcommit_memory=0, or 2 with a vm.overcommit_ratio that fits; and in /etc/sysctl.d.",
		node: func(_ *Observation, f *Facts) verdict {
			m := f.Memory
			switch {
			case m.Overcommit == 1:
				return warn("the kernel promises memory without limit (vm.overcommit_memory=1)", "sysctl vm.overcommit_memory=0, and in /etc/sysctl.d").on()
			case m.Overcommit == 2 && m.CommitLimit > 0 && m.Committed*10 > m.CommitLimit*9:
				return critical(fmt.Sprintf("%s of the %s that the kernel promises are taken", config.FormatBytes(m.Committed), config.FormatBytes(m.CommitLimit)), "raise vm.overcommit_ratio: pgha doctor explain overcommit").on()
			}
			return verdict{}
		},
	},
	{
		ID: "huge-pages", Group: "host", Looks: "huge pages that are reserved and not used", needs: []string{srcMemory}, data: true, after: []string{checkPostgres, checkChildren},
		Why:  "That memory is lost to everything else.",
		Mend: "Reserve as many as PostgreSQL needs (SHOW shared_memory_size_in_huge_pages), then restart it; or none: sysctl vm.nr_hugepages=0.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Memory.HugeFree <= f.Memory.Total/20 || f.Memory.HugeFree < f.Memory.HugeTotal/2 {
				return verdict{}
			}
			return warn(fmt.Sprintf("%s are reserved as huge pages, and %s of it are not used", config.FormatBytes(f.Memory.HugeTotal), config.FormatBytes(f.Memory.HugeFree)), "pgha doctor explain huge-pages")
		},
	},
	{
		ID: "open-files", Group: "host", Looks: "how many files may be open", needs: []string{srcKernel},
		Why:  "Each connection and each table takes some; without them clients are refused.",
		Mend: "Raise fs.file-max with sysctl, or take a lower LimitNOFILE out of the unit: systemctl edit pgha.",
		node: func(_ *Observation, f *Facts) verdict {
			k := f.Kernel
			switch {
			case k.FilesMax > 0 && k.FilesOpen > k.FilesMax/10*8:
				return critical(fmt.Sprintf("%d of %d files that the kernel allows are open", k.FilesOpen, k.FilesMax), "raise fs.file-max with sysctl").on()
			case k.DaemonFiles > 0 && k.DaemonFiles < filesFew:
				return warn(fmt.Sprintf("pgha and what it starts may open %d files each: %d is little", k.DaemonFiles, filesFew), "raise LimitNOFILE: systemctl edit pgha").on()
			}
			return verdict{}
		},
	},
	{
		ID: "backlog", Group: "host", Looks: "how many connections may wait to be taken", needs: []string{srcKernel}, data: true,
		Why:  "After a failover all clients connect at once; what does not fit is dropped, and tried again a second later.",
		Mend: "sysctl net.core.somaxconn=4096, and in /etc/sysctl.d. It is the kernel's default: something has lowered it.",
		node: func(_ *Observation, f *Facts) verdict {
			if f.Kernel.Backlog >= backlogLow {
				return verdict{}
			}
			return warn(fmt.Sprintf("%d connections may wait (net.core.somaxconn)", f.Kernel.Backlog), "sysctl net.core.somaxconn=4096, and in /etc/sysctl.d").on()
		},
	},
	{
		ID: "reboot", Group: "host", Looks: "updates that wait for a reboot", needs: []string{srcKernel},
		Why:  "Until then the old kernel runs, with what was fixed in the new one.",
		Mend: "Reboot the hosts one after the other, each when pgha status says HEALTHY: pgha help os-update.",
		node: func(_ *Observation, f *Facts) verdict {
			if !f.Kernel.RebootRequired {
				return verdict{}
			}
			return note("an update waits for a reboot", "reboot, one host after the other").on()
		},
	},
}

// decideDisk wants a part of the disk free, but no more than some gigabytes. aside are
// old data directories.
func decideDisk(d Disk, aside []string) verdict {
	text := fmt.Sprintf("the disk of %s (%s) has %s left of %s", d.What, d.Path, config.FormatBytes(d.Free), config.FormatBytes(d.Size))
	do := "du -axh --max-depth=2 " + d.Path + " | sort -h | tail"
	if len(aside) > 0 && strings.Contains(d.What, whatPostgres) {
		do = "old data is still there; unless you need it, as for commits that a failover lost: rm -r " + strings.Join(aside, " ")
	}
	switch {
	case api.IsDiskLow(d.Free, d.Size):
		return critical(text, do).on()
	case d.Free < min(d.Size*15/100, 50*gib):
		return warn(text, do).on()
	}
	return verdict{}
}

func decideWAL(w WAL) verdict {
	switch {
	case w.Error != "":
		return critical("nothing can be written where etcd keeps its data: "+w.Error, "journalctl -k, for errors of the disk").on()
	case w.Typical > SlowWrite/2:
		return critical(fmt.Sprintf("a small write takes %s", short(w.Typical)), "pgha config set profile=steady, or a faster disk")
	case w.Typical > SlowWrite/8:
		return warn(fmt.Sprintf("a small write takes %s", short(w.Typical)), "pgha config set profile=steady, or a faster disk")
	case w.Count >= 200 && w.Slow*100 > w.Count:
		return warn(fmt.Sprintf("%d of etcd's %d writes since pgha started took longer than %s", w.Slow, w.Count, short(SlowWrite)), "pgha config set profile=steady, or a faster disk")
	}
	return verdict{}
}
