//go:build full && extended

package kernels

import (
	_ "embed"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"pgha/tests/kit/cache"
	"pgha/tests/kit/must"
)

//go:embed init.sh
var initScript []byte

var (
	// programs come from this machine, with their libraries.
	programs = []string{"sh", "nft", "ip", "sysctl", "nmap", "modprobe", "busybox"}
	// applets are the commands of init.sh that BusyBox provides.
	applets   = []string{"mount", "ln", "uname", "tee", "stty", "tar", "poweroff"}
	dataFiles = []string{"/etc/protocols", "/etc/services", "/usr/share/nmap/nmap-services", "/usr/share/nmap/nmap-protocols",
		"/usr/share/nmap/nmap-service-probes"}
	// modules are the parts of the kernel's module tree for networking, with their dependencies.
	modules = []string{"net", "lib", "crypto", "drivers/net/veth.ko*"}

	libraryPath = regexp.MustCompile(`(/\S+) \(0x`)
)

// buildRoot returns the directory with the part of the guest's files that all kernels share.
func buildRoot(t *testing.T) string {
	root := t.TempDir()
	run(t, root, "mkdir", "-p", "usr/bin", "proc", "sys", "dev", "tmp", "results")
	must.Succeed(t, os.Symlink("usr/bin", filepath.Join(root, "bin")))
	must.Succeed(t, os.WriteFile(filepath.Join(root, "init"), initScript, 0o755))
	for _, name := range programs {
		path, err := exec.LookPath(name)
		must.Succeed(t, err)
		copyTree(t, path, filepath.Join(root, "usr/bin", name))
		libraries, _ := exec.CommandContext(t.Context(), "ldd", path).Output() // fails for a static program
		for _, match := range libraryPath.FindAllStringSubmatch(string(libraries), -1) {
			copyTree(t, match[1], filepath.Join(root, match[1]))
		}
	}
	for _, name := range applets {
		must.Succeed(t, os.Symlink("busybox", filepath.Join(root, "usr/bin", name)))
	}
	for _, path := range dataFiles {
		copyTree(t, path, filepath.Join(root, path))
	}
	for _, name := range packages {
		source := filepath.Join("../../..", name)
		dir := filepath.Join(root, "tests", guestName(name))
		copyTree(t, source, dir) // for testdata
		run(t, source, "env", "CGO_ENABLED=0", "go", "test", "-c", "-vet=off", "-tags=full,extended", "-ldflags=-s -w", "-o", dir+"/test")
	}
	return root
}

// downloadKernel returns the image and the module directory of a suite's current kernel.
func downloadKernel(t *testing.T, suite string) (image, moduleDir string) {
	// The package's name changes with each update. This apt pattern selects the one on which the metapackage depends.
	dir := cache.DebianPackage(t, suite, "?reverse-depends(?exact-name(linux-image-cloud-amd64))", false)
	images := glob(t, dir, "boot/vmlinuz-*")
	moduleDirs := append(glob(t, dir, "lib/modules/*"), glob(t, dir, "usr/lib/modules/*")...)
	if len(images) != 1 || len(moduleDirs) != 1 {
		t.Fatalf("%s has the kernels %q and the modules %q, want one of each", dir, images, moduleDirs)
	}
	return filepath.Join(dir, images[0]), filepath.Join(dir, moduleDirs[0])
}

// buildInitramfs returns an archive of sharedRoot and a kernel's modules.
func buildInitramfs(t *testing.T, sharedRoot, moduleDir string) string {
	dir := t.TempDir()
	root := filepath.Join(dir, "root")
	run(t, dir, "cp", "--archive", "--link", sharedRoot, root)
	release := filepath.Base(moduleDir)
	files := glob(t, moduleDir, "modules.*")
	for _, pattern := range modules {
		files = append(files, glob(t, moduleDir, "kernel/"+pattern)...)
	}
	for _, file := range files {
		copyTree(t, filepath.Join(moduleDir, file), filepath.Join(root, "lib/modules", release, file))
	}
	// Depending on its version, kmod looks below /lib or /usr/lib.
	must.Succeed(t, os.MkdirAll(filepath.Join(root, "usr/lib"), 0o755))
	must.Succeed(t, os.Symlink("../../lib/modules", filepath.Join(root, "usr/lib/modules")))
	run(t, dir, "depmod", "--basedir", root, release)
	run(t, root, "sh", "-c", "find . | busybox cpio -o -H newc >../initramfs")
	return filepath.Join(dir, "initramfs")
}

// glob returns the matches of pattern, relative to dir.
func glob(t *testing.T, dir, pattern string) []string {
	t.Helper()
	matches, err := fs.Glob(os.DirFS(dir), pattern)
	must.Succeed(t, err)
	return matches
}

// copyTree copies a file or a directory, and follows symbolic links.
func copyTree(t *testing.T, from, to string) {
	t.Helper()
	must.Succeed(t, os.MkdirAll(filepath.Dir(to), 0o755))
	run(t, ".", "cp", "--recursive", "--dereference", from, to)
}

func run(t *testing.T, dir string, command ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", strings.Join(command, " "), err, out)
	}
}
