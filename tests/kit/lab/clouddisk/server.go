package clouddisk

import (
	"encoding/json"
	"fmt"
	"os"
	"os/signal"
	"runtime/debug"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	serverEnv = "PGHA_LAB_CLOUD_DISK"
	// The descriptors that startServer passes.
	connectionPath, imageFD = "/dev/fd/3", 4

	fileMode = unix.S_IFREG | 0o600
)

// RunIfServer does not return in a process that Attach has started.
func RunIfServer() {
	if os.Getenv(serverEnv) == "" {
		return
	}
	if err := serve(); err != nil {
		fmt.Fprintln(os.Stderr, "serve a cloud disk:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

func serve() error {
	signal.Ignore(unix.SIGPIPE) // the owner may die before it reads a reply
	debug.SetGCPercent(400)     // each collection drops the pooled buffers of the requests
	q := newQueue()
	server, err := fuse.NewServer(imageFile{fuse.NewDefaultRawFileSystem(), q}, connectionPath, &fuse.MountOptions{
		MaxWrite: maxRequestBytes, MaxBackground: 8 * queueDepth, ExtraCapabilities: fuse.CAP_ASYNC_DIO, DisableSplice: true,
	})
	if err != nil {
		return err
	}
	go followOwner(q)
	server.Serve()
	if device := q.current().Device; device != 0 {
		return removeLoop(device)
	}
	return nil
}

// followOwner applies the owner's settings, and lifts them when the owner is gone.
func followOwner(q *queue) {
	requests, replies := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	var s settings
	for requests.Decode(&s) == nil {
		_ = replies.Encode(q.apply(s)) // the next read fails too
	}
	q.apply(settings{Device: s.Device})
}

// imageFile is a file system whose root is the image. It ignores fsync, because the machine keeps its power.
type imageFile struct {
	fuse.RawFileSystem
	queue *queue
}

func (imageFile) GetAttr(_ <-chan struct{}, _ *fuse.GetAttrIn, out *fuse.AttrOut) fuse.Status {
	var stat unix.Stat_t
	err := unix.Fstat(imageFD, &stat)
	out.Attr = fuse.Attr{Ino: fuse.FUSE_ROOT_ID, Mode: fileMode, Nlink: 1, Size: uint64(stat.Size)}
	out.AttrValid = 1 << 20 // seconds; the size never changes
	return fuse.ToStatus(err)
}

// StatFs gives the loop driver the unit of a discard.
func (imageFile) StatFs(_ <-chan struct{}, _ *fuse.InHeader, out *fuse.StatfsOut) fuse.Status {
	out.Bsize = 4096
	return fuse.OK
}

func (f imageFile) Read(_ <-chan struct{}, in *fuse.ReadIn, buffer []byte) (fuse.ReadResult, fuse.Status) {
	f.queue.wait(int64(in.Size), 0)
	n, err := unix.Pread(imageFD, buffer[:in.Size], int64(in.Offset))
	return fuse.ReadResultData(buffer[:max(n, 0)]), fuse.ToStatus(err)
}

func (f imageFile) Write(_ <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	f.queue.wait(0, int64(len(data)))
	n, err := unix.Pwrite(imageFD, data, int64(in.Offset))
	return uint32(max(n, 0)), fuse.ToStatus(err)
}

// Fallocate serves discards. They only return space to the machine, and so take no time.
func (imageFile) Fallocate(_ <-chan struct{}, in *fuse.FallocateIn) fuse.Status {
	return fuse.ToStatus(unix.Fallocate(imageFD, in.Mode, int64(in.Offset), int64(in.Length)))
}
