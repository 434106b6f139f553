package patroni

import "fmt"

// twoPhaseModules are the launcher's modules that pgha_twophase.py imports, directly or not. Each follows those that it imports.
var twoPhaseModules = []string{"pgha_durable", "pgha_wal"}

// TwoPhaseScript returns the Python program that must run before PostgreSQL 17 or later recovers a data directory with prepared
// transactions. Its arguments are PostgreSQL's directory of programs and the data directory. The launcher runs it for Patroni.
// If it fails because a WAL segment cannot be fetched, its standard output is the name of that segment.
//
// A restore passes the program on standard input, also on a host without the launcher's files. So the program includes its modules.
func TwoPhaseScript() []byte {
	// Python reads the string literals of %+q as Go does.
	const defineModule = `module = sys.modules[%[1]q] = types.ModuleType(%[1]q)
exec(compile(%+[2]q, %[1]q, 'exec'), vars(module))
`
	files := launcherFiles()
	script := []byte("import sys, types\n")
	for _, name := range twoPhaseModules {
		script = fmt.Appendf(script, defineModule, name, files[name+".py"])
	}
	return fmt.Appendf(script, "exec(compile(%+q, 'pgha_twophase', 'exec'))\n", files["pgha_twophase.py"])
}
