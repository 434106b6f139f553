package confine

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"unsafe"

	seccomp "github.com/elastic/go-seccomp-bpf"
	"github.com/elastic/go-seccomp-bpf/arch"
	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// filters maps each profile to its seccomp policy.
var filters = map[Profile]func(Policy) seccomp.Policy{Database: databaseFilter, Proxy: proxyFilter}

// namespaceFlags are the clone(2) flags that create namespaces.
const namespaceFlags = unix.CLONE_NEWNS | unix.CLONE_NEWCGROUP | unix.CLONE_NEWUTS | unix.CLONE_NEWIPC |
	unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNET

// actionENOSYS fails a system call as an old kernel would.
const actionENOSYS = seccomp.ActionErrno | seccomp.Action(unix.ENOSYS)

// deniedSyscalls are needed by neither the database nor its archiving tools: mounts and namespaces, other processes' memory, the
// kernel with its modules and keyrings, the clock, the hostname, and interfaces with a history of vulnerabilities.
const deniedSyscalls = `
	mount umount2 pivot_root chroot fsopen fsconfig fsmount fspick move_mount open_tree mount_setattr
	unshare setns
	ptrace process_vm_readv process_vm_writev process_madvise kcmp pidfd_getfd perf_event_open
	kexec_load kexec_file_load reboot init_module finit_module delete_module create_module get_kernel_syms query_module
	bpf userfaultfd fanotify_init open_by_handle_at lookup_dcookie
	keyctl add_key request_key
	swapon swapoff acct quotactl quotactl_fd nfsservctl
	settimeofday clock_settime clock_adjtime adjtimex
	sethostname setdomainname syslog vhangup iopl ioperm modify_ldt
	uselib ustat sysfs _sysctl vserver afs_syscall tuxcall security getpmsg putpmsg epoll_ctl_old epoll_wait_old`

const ioUringSyscalls = `io_uring_setup io_uring_enter io_uring_register`

// proxySyscalls are used by HAProxy 2.6 to 3.0, its C library and OpenSSL: files, sockets, timers, threads, and the re-exec on
// reload. The shim's Go runtime needs no others.
const proxySyscalls = `
	read write readv writev pread64 pwrite64 preadv pwritev lseek open openat close close_range
	stat fstat lstat newfstatat statx statfs fstatfs access faccessat faccessat2 readlink readlinkat getcwd chdir getdents getdents64
	rename renameat renameat2 link linkat unlink unlinkat chmod fchmod fchmodat chown fchown fchownat lchown umask truncate ftruncate fsync fdatasync
	fcntl flock ioctl dup dup2 dup3 pipe pipe2 splice tee vmsplice sendfile memfd_create
	mmap munmap mprotect mremap msync madvise brk mincore membarrier
	socket socketpair bind listen accept accept4 connect shutdown getsockname getpeername setsockopt getsockopt
	sendto recvfrom sendmsg recvmsg sendmmsg recvmmsg
	poll ppoll select pselect6 epoll_create epoll_create1 epoll_ctl epoll_wait epoll_pwait epoll_pwait2 eventfd eventfd2 inotify_init1 inotify_add_watch inotify_rm_watch
	timer_create timer_settime timer_gettime timer_delete timer_getoverrun timerfd_create timerfd_settime timerfd_gettime setitimer getitimer alarm
	clock_gettime clock_getres clock_nanosleep nanosleep gettimeofday time times
	rt_sigaction rt_sigprocmask rt_sigreturn rt_sigsuspend rt_sigtimedwait rt_sigpending rt_sigqueueinfo sigaltstack signalfd4 pause
	kill tgkill tkill restart_syscall
	fork vfork execve execveat exit exit_group wait4 waitid set_tid_address set_robust_list get_robust_list rseq
	futex futex_waitv sched_yield sched_getaffinity sched_setaffinity sched_getparam sched_getscheduler sched_get_priority_max sched_get_priority_min getcpu getpriority get_mempolicy
	getpid getppid gettid getpgrp getpgid setpgid getsid setsid getuid geteuid getgid getegid getresuid getresgid getgroups capget
	setuid setgid setreuid setregid setresuid setresgid setgroups
	getrlimit setrlimit prlimit64 getrusage sysinfo uname prctl arch_prctl getrandom`

func databaseFilter(p Policy) seccomp.Policy {
	names := archSyscalls(deniedSyscalls)
	if !p.IOUring {
		names = append(names, archSyscalls(ioUringSyscalls)...)
	}
	return seccomp.Policy{DefaultAction: seccomp.ActionAllow, Syscalls: []seccomp.SyscallGroup{
		// seccomp cannot inspect clone3's flags, which are in memory. Every C library falls back to clone.
		{Action: actionENOSYS, Names: archSyscalls("clone3")},
		{Action: seccomp.ActionErrno, Names: names},
		{Action: seccomp.ActionErrno, NamesWithCondtions: []seccomp.NameWithConditions{
			{Name: "clone", Conditions: seccomp.ArgumentConditions{{Argument: 0, Operation: seccomp.BitsSet, Value: namespaceFlags}}},
		}},
	}}
}

func proxyFilter(Policy) seccomp.Policy {
	return seccomp.Policy{DefaultAction: seccomp.ActionErrno, Syscalls: []seccomp.SyscallGroup{
		{Action: actionENOSYS, Names: archSyscalls("clone3")},
		{Action: seccomp.ActionAllow, Names: archSyscalls(proxySyscalls)},
		{Action: seccomp.ActionAllow, NamesWithCondtions: []seccomp.NameWithConditions{
			{Name: "clone", Conditions: seccomp.ArgumentConditions{{Argument: 0, Operation: seccomp.BitsNotSet, Value: namespaceFlags}}},
		}},
	}}
}

// archSyscalls returns the listed system calls that exist on this architecture.
func archSyscalls(names string) []string {
	info, err := arch.GetInfo("")
	if err != nil {
		return nil // assemble reports the error
	}
	return slices.DeleteFunc(strings.Fields(names), func(n string) bool { _, ok := info.SyscallNames[n]; return !ok })
}

// assemble compiles a profile's filter. It first rejects system calls of other architectures, which the kernel may support and
// the library would let bypass a denylist.
func assemble(p Policy) ([]bpf.RawInstruction, error) {
	info, err := arch.GetInfo("")
	if err != nil {
		return nil, fmt.Errorf("look up system calls: %w", err)
	}
	policy := filters[p.Profile](p)
	body, err := policy.Assemble()
	if err != nil {
		return nil, fmt.Errorf("assemble filter: %w", err)
	}
	const archOffset, size = 4, 4 // in struct seccomp_data
	program := append([]bpf.Instruction{
		bpf.LoadAbsolute{Off: archOffset, Size: size},
		bpf.JumpIf{Cond: bpf.JumpEqual, Val: uint32(info.ID), SkipTrue: 1},
		bpf.RetConstant{Val: uint32(actionENOSYS)},
	}, body...)
	raw, err := bpf.Assemble(program)
	if err != nil {
		return nil, fmt.Errorf("assemble filter: %w", err)
	}
	return raw, nil
}

// loadFilter installs the filter on the current thread, which later calls exec.
func loadFilter(p Policy) error {
	if !seccomp.Supported() {
		return unsupportedError{"not supported by this kernel"}
	}
	raw, err := assemble(p)
	if err != nil {
		return err
	}
	code := make([]unix.SockFilter, len(raw))
	for i, in := range raw {
		code[i] = unix.SockFilter{Code: in.Op, Jt: in.Jt, Jf: in.Jf, K: in.K}
	}
	prog := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&prog)))
	if errno != 0 {
		return errors.Join(errors.New("load filter"), errno)
	}
	return nil
}
