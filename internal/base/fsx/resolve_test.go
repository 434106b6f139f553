package fsx

import (
	"math/rand/v2"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/must"
)

func TestOwnLinksResolveAsInTheKernel(t *testing.T) {
	top := t.TempDir()
	t.Chdir(top)
	must.Succeed(t, os.MkdirAll("d/d", 0o700))
	for _, dir := range []string{".", "d", "d/d"} {
		must.Succeed(t, os.WriteFile(dir+"/f", []byte(dir), 0o600))
		for name, target := range map[string]string{"absolute": top + "/d", "relative": "d/..", "file": "d/f", "loop": "loop"} {
			must.Succeed(t, os.Symlink(target, dir+"/"+name))
		}
	}
	names := []string{"f", "file", "loop", "d", "d/..", ".", "", "absolute", "relative"}
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		path := []string{top, ".", "d"}[random.IntN(3)]
		for range random.IntN(4) {
			path += "/" + names[random.IntN(len(names))]
		}
		path += "/" + names[random.IntN(4)]
		want, wantErr := os.ReadFile(path)
		got, err := ReadFile(path)
		if string(got) != string(want) || (err == nil) != (wantErr == nil) || os.IsNotExist(err) != os.IsNotExist(wantErr) {
			t.Fatalf("%s: got %q, %v; want %q, %v", path, got, err, want, wantErr)
		}
	}
}

func TestReadFileRefusesAPipe(t *testing.T) {
	pipe := t.TempDir() + "/pipe"
	must.Succeed(t, unix.Mkfifo(pipe, 0o600))
	if _, err := ReadFile(pipe); err == nil {
		t.Error("a pipe was read")
	}
}
