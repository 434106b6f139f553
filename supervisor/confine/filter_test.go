package confine

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/elastic/go-seccomp-bpf/arch"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// evalFilter returns the filter's verdict on a system call.
func evalFilter(t *testing.T, p Policy, audit, nr uint32, arg0 uint64) uint32 {
	t.Helper()
	raw, err := assemble(p)
	if err != nil {
		t.Fatal(err)
	}
	var program []bpf.Instruction
	for _, r := range raw {
		program = append(program, r.Disassemble())
	}
	vm, err := bpf.NewVM(program)
	if err != nil {
		t.Fatal(err)
	}
	// struct seccomp_data, in network byte order as the BPF VM expects.
	data := make([]byte, 64)
	binary.BigEndian.PutUint32(data, nr)
	binary.BigEndian.PutUint32(data[4:], audit)
	lo, hi := 16, 20
	if binary.NativeEndian.Uint16([]byte{1, 0}) != 1 {
		lo, hi = hi, lo
	}
	binary.BigEndian.PutUint32(data[lo:], uint32(arg0))
	binary.BigEndian.PutUint32(data[hi:], uint32(arg0>>32))
	got, err := vm.Run(data)
	if err != nil {
		t.Fatal(err)
	}
	return uint32(got)
}

func TestFilters(t *testing.T) {
	info, err := arch.GetInfo("")
	if err != nil {
		t.Fatal(err)
	}
	const allow, refuse, absent = unix.SECCOMP_RET_ALLOW, uint32(unix.SECCOMP_RET_ERRNO) | uint32(
		unix.EPERM), uint32(unix.SECCOMP_RET_ERRNO) | uint32(unix.ENOSYS)
	for _, p := range []Policy{{Profile: Database}, {Profile: Database, IOUring: true}, {Profile: Proxy}} {
		for name, nr := range info.SyscallNames {
			var allowed bool
			switch p.Profile {
			case Database:
				allowed = !slices.Contains(archSyscalls(deniedSyscalls), name) &&
					(p.IOUring || !slices.Contains(archSyscalls(ioUringSyscalls), name))
			case Proxy:
				allowed = slices.Contains(archSyscalls(proxySyscalls), name) || name == "clone"
			}
			want := refuse
			switch {
			case name == "clone3":
				want = absent
			case allowed:
				want = allow
			}
			if got := evalFilter(t, p, uint32(info.ID), uint32(nr), 0); got != want {
				t.Errorf("%+v: %s: %#x, want %#x", p, name, got, want)
			}
		}
		clone := uint32(info.SyscallNames["clone"])
		for flags, want := range map[uint64]uint32{
			unix.CLONE_VM | unix.CLONE_THREAD: allow, unix.CLONE_NEWUSER: refuse,
			unix.CLONE_NEWNS | unix.CLONE_VM: refuse, unix.CLONE_NEWNET: refuse,
		} {
			if got := evalFilter(t, p, uint32(info.ID), clone, flags); got != want {
				t.Errorf("%+v: clone with %#x: %#x, want %#x", p, flags, got, want)
			}
		}
		read := uint32(info.SyscallNames["read"])
		if got := evalFilter(t, p, unix.AUDIT_ARCH_I386, read, 0); got != absent {
			t.Errorf("%+v: a call of another architecture: %#x", p, got)
		}
		if got := evalFilter(t, p, uint32(info.ID), read|0x40000000, 0); info.ID == unix.AUDIT_ARCH_X86_64 && got != absent {
			t.Errorf("%+v: a call of the x32 ABI: %#x", p, got)
		}
	}
}

// Catch typos: each name must exist on some architecture.
func TestSyscallNamesExist(t *testing.T) {
	all := map[string]bool{"process_madvise": true}
	for _, a := range []string{"amd64", "386", "arm64", "arm"} {
		info, err := arch.GetInfo(a)
		if err != nil {
			t.Fatal(err)
		}
		for name := range info.SyscallNames {
			all[name] = true
		}
	}
	for _, list := range []string{deniedSyscalls, ioUringSyscalls, proxySyscalls, "clone clone3"} {
		for _, name := range strings.Fields(list) {
			if !all[name] {
				t.Errorf("there is no system call %s", name)
			}
		}
	}
}
