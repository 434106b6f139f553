package floatip

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"

	"pgha/internal/base/azure"
	"pgha/internal/base/host"
)

// resolveTimeout covers two ARP requests or neighbor solicitations, which the kernel sends one second apart.
const resolveTimeout = 1200 * time.Millisecond

// Check is like Find, and also refuses an address that cannot work on this host, unless the cluster already has it in current.
func Check(ctx context.Context, floating, current []netip.Addr, own netip.Addr, hookPath string) (Binding, error) {
	for _, a := range floating {
		if a.Is4() != own.Is4() {
			return Binding{}, fmt.Errorf("%s and the node's address %s differ in IP version: choose an address of the nodes' network", a, own)
		}
		if found, _ := host.HasAddress(a); found && !slices.Contains(current, a) { // Find reports a failed listing
			return Binding{}, inUseError(a, "this host")
		}
	}
	b, err := Find(floating, own, hookPath)
	if err != nil || b.Hook || !b.Addr.IsValid() || slices.Contains(current, b.Addr) {
		return b, err
	}
	if b.Addr == b.Network.Addr() || b.Addr.Is4() && !b.Network.Contains(b.Addr.Next()) {
		return b, fmt.Errorf("%s is the network or broadcast address of %s: choose a host address", b.Addr, b.Network)
	}
	// A bridge or an overlay network has its own layer 2, even in a cloud.
	if link, err := netlink.LinkByIndex(b.Link); err == nil && link.Type() == "device" {
		if cloud := cloudName(os.DirFS("/sys/class/dmi/id"), azure.OnAzure()); cloud != "" {
			return b, fmt.Errorf("%s ignores address announcements: use a load balancer or a hook, see pgha help floating-ip", cloud)
		}
	}
	mac, err := b.Resolve(ctx)
	if mac != "" {
		err = inUseError(b.Addr, mac)
	}
	return b, err
}

func inUseError(a netip.Addr, user string) error {
	return fmt.Errorf("%s is in use by %s: choose a free address outside the DHCP range, or stop keepalived if it holds this one", a, user)
}

// cloudName identifies a cloud without layer 2 from the firmware's DMI files, or returns "".
func cloudName(dmi fs.FS, onAzure bool) string {
	has := func(file, word string) bool {
		text, _ := fs.ReadFile(dmi, file) // some hosts have no DMI
		return strings.Contains(string(text), word)
	}
	switch {
	case onAzure:
		return "Azure"
	case has("sys_vendor", "Amazon EC2"), has("bios_version", "amazon"):
		return "AWS"
	case has("product_name", "Google Compute Engine"):
		return "Google Cloud"
	}
	return ""
}

// Resolve returns the MAC address of another host that has the address, or "". One datagram to the discard port makes the kernel
// ask the network, so no packet socket is needed.
func (b Binding) Resolve(ctx context.Context) (string, error) {
	ip := net.IP(b.Addr.AsSlice())
	_ = netlink.NeighDel(&netlink.Neigh{LinkIndex: b.Link, IP: ip}) // a cached entry, if any, may be outdated
	conn, err := net.DialUDP("udp", nil, &net.UDPAddr{IP: ip, Port: 9})
	if err == nil {
		_, err = conn.Write([]byte{0})
		err = errors.Join(err, conn.Close())
	}
	if err != nil {
		return "", fmt.Errorf("probe %s: %w", b.Addr, err)
	}
	for start := time.Now(); time.Since(start) < resolveTimeout && ctx.Err() == nil; {
		time.Sleep(50 * time.Millisecond)
		neighbors, _ := netlink.NeighList(b.Link, netlink.FAMILY_ALL) // retried
		for _, n := range neighbors {
			if n.IP.Equal(ip) && len(n.HardwareAddr) > 0 {
				return n.HardwareAddr.String(), nil
			}
		}
	}
	return "", ctx.Err()
}

// HasHook reports whether the hook exists. It refuses a hook that a user other than root could change.
func HasHook(path string) (bool, error) {
	for _, p := range []string{path, filepath.Dir(path) + "/"} { // with the slash, the directory may be a symbolic link
		info, err := os.Lstat(p)
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		} else if err != nil {
			return false, fmt.Errorf("inspect the hook: %w", err)
		}
		if st, ok := info.Sys().(*syscall.Stat_t); !ok || st.Uid != 0 || info.Mode()&0o122 != 0o100 {
			return false, fmt.Errorf("%s must be executable, writable only by root, and no symbolic link: chown root %[1]s; chmod u+x,go-w %[1]s", p)
		}
	}
	return true, nil
}
