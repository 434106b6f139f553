package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"pgha/tests/kit/clock"
)

// OwnClocks sets Options.OwnClocks.
func OwnClocks(o *Options) { o.OwnClocks = true }

// preloadScript gives a host a private /etc that preloads the clock's library. LD_PRELOAD would not reach the programs that pgha and
// Patroni start with a clean environment. The arguments are the clock's directory, its place in the host, and the library.
const preloadScript = `
mkdir /run/private-etc
cd /run/private-etc
mkdir changes work etc
mount -t overlay -o lowerdir=/etc,upperdir=changes,workdir=work private-etc etc
mkdir ".$2"
mount --bind "$1" ".$2"
mount --bind /etc/pgha etc/pgha
mount --bind /etc/hosts etc/hosts
ln -sf "$2/localtime" etc/localtime
echo "$2/$3" >>etc/ld.so.preload
mount --rbind etc /etc`

func (h *Host) clockDir() string { return h.besideDir("clock") }

func (h *Host) createClock() (err error) {
	if !h.lab.ownClocks {
		return nil
	}
	h.clock, err = clock.NewForHost(h.clockDir())
	if err != nil {
		return err
	}
	return h.SetTimeZone("UTC")
}

// installClock makes all later processes of a booted host use its clock and time zone.
func (h *Host) installClock(ctx context.Context) error {
	if h.clock == nil {
		return nil
	}
	_, err := h.Run(ctx, "sh", "-ec", preloadScript, "sh", h.clockDir(), clock.HostDir, clock.LibraryFile)
	return err
}

// SetClock steps the host's wall clock to offset ahead of the machine's, in whole seconds. The offset survives a power cut.
func (h *Host) SetClock(offset time.Duration) error {
	if h.clock == nil || runtime.GOARCH != "amd64" {
		return fmt.Errorf("set the clock of %s: this needs the option OwnClocks and an amd64 machine", h.Name())
	}
	return h.clock.Set(offset)
}

// SetTimeZone changes the host's /etc/localtime to a zone such as Asia/Tokyo. As on a real host, running programs may keep the old zone.
func (h *Host) SetTimeZone(name string) error {
	if h.clock == nil {
		return fmt.Errorf("set the time zone of %s: this needs the option OwnClocks", h.Name())
	}
	zone := filepath.Join("/usr/share/zoneinfo", name)
	if _, err := os.Stat(zone); err != nil {
		return err
	}
	link := filepath.Join(h.clockDir(), "localtime")
	if err := os.Symlink(zone, link+".new"); err != nil {
		return err
	}
	return os.Rename(link+".new", link)
}
