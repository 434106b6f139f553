package host

import "testing"

func TestSystemService(t *testing.T) {
	for group, want := range map[string]string{
		"/system.slice/nginx.service":                                               "nginx.service",
		"/system.slice/system-postgresql.slice/postgresql@15-main.service":          "postgresql@15-main.service",
		"/user.slice/user-1000.slice/session-3.scope":                               "",
		"/user.slice/user-1000.slice/user@1000.service/system.slice/auditd.service": "",
	} {
		if got := systemService(cgroupRoot + group); got != want {
			t.Errorf("%s: got %q, want %q", group, got, want)
		}
	}
}
