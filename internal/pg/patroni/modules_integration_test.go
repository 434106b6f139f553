//go:build integration || full

package patroni

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/base/python"
	"pgha/internal/base/remedy"
	"pgha/tests/kit/must"
)

// virtualEnvironment has a Patroni program that prints a version. Its Python also sees the system's modules.
type virtualEnvironment struct{ program, modules string }

func newVirtualEnvironment(t *testing.T) virtualEnvironment {
	t.Helper()
	dir := t.TempDir()
	must.Succeed(t, os.Chmod(filepath.Dir(dir), 0o755)) // for OSUser
	must.Succeed(t, exec.Command("/usr/bin/python3", "-m", "venv", "--without-pip", "--system-site-packages", dir).Run())
	found, err := filepath.Glob(dir + "/lib/python3*/site-packages")
	must.Succeed(t, err)
	v := virtualEnvironment{dir + "/bin/patroni", found[0]}
	must.Succeed(t, os.WriteFile(v.program, []byte("#!"+dir+"/bin/python\nprint('patroni 4.1.0')\n"), 0o755))
	return v
}

func (v virtualEnvironment) write(t *testing.T, file, text string) {
	t.Helper()
	path := filepath.Join(v.modules, file)
	must.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o755))
	must.Succeed(t, os.WriteFile(path, []byte(text), 0o644))
}

func TestDistributionsPatroniIgnoresOtherModules(t *testing.T) {
	out, err := runPython(t.Context(), BinaryPath, "print(*sys.path)")
	if err != nil || strings.Contains(out.Stdout, "/usr/local") || !strings.Contains(out.Stdout, "/usr/lib/python3/dist-packages") {
		t.Errorf("the module path is %s, %v", out.Stdout, err)
	}
	dir, stray := t.TempDir(), t.TempDir()
	must.Succeed(t, WriteLauncher(dir))
	must.Succeed(t, os.WriteFile(stray+"/urllib3.py", nil, 0o644))
	cmd := exec.Command("/usr/bin/python3", python.LauncherFlags, dir+"/launcher.py", "--version")
	cmd.Env = []string{"PGHA_LAUNCHER=1", "PYTHONPATH=" + stray, "PYTHONHOME=" + stray}
	must.Succeed(t, CheckPatches(cmd))
}

func TestFailedImportNamesFileAndRepair(t *testing.T) {
	for file, text := range map[string]string{
		"urllib3/__init__.py":  "__version__ = '0.3'",
		"psycopg2/__init__.py": "raise ImportError('undefined symbol')",
		"etcd.py":              "raise PermissionError(13, 'Permission denied', '/nonexistent/no-module')",
		"psutil.py":            "not Python (",
		"yaml.py":              "import json; json.loads('')",
	} {
		t.Run(file, func(t *testing.T) {
			t.Parallel()
			v := newVirtualEnvironment(t)
			v.write(t, file, text)
			v.write(t, "psycopg.py", "raise ModuleNotFoundError(name='psycopg')") // Patroni's alternative to psycopg2
			_, err := InstalledVersion(t.Context(), v.program)
			cause, command := remedy.Split(err)
			if !strings.Contains(cause, "from "+filepath.Join(v.modules, file)+" (") || strings.Count(cause, v.modules) != 1 {
				t.Fatalf("got %v", err)
			}
			must.Succeed(t, exec.Command("sh", "-c", command).Run())
			if got, err := InstalledVersion(t.Context(), v.program); err != nil || got != (Version{4, 1, 0}) {
				t.Errorf("after %s: %v, %v", command, got, err)
			}
		})
	}
}

func TestLocatorNoticesAnotherPatroni(t *testing.T) {
	v := newVirtualEnvironment(t)
	var locator moduleLocator
	if dir, err := locator.locate(v.program); err != nil || dir != "/usr/lib/python3/dist-packages/patroni" {
		t.Errorf("before the installation: %s, %v", dir, err)
	}
	v.write(t, "patroni/__init__.py", "")
	if dir, err := locator.locate(v.program); err != nil || dir != v.modules+"/patroni" {
		t.Errorf("after the installation: %s, %v", dir, err)
	}
}
