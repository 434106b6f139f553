package install

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestWithArchivingEnabled(t *testing.T) {
	for _, tc := range []struct {
		name                         string
		parameters, configured, want map[string]string
	}{
		{"a new database", nil, nil, map[string]string{"archive_mode": "on", "archive_command": "/bin/true"}},
		{"one that was adopted", map[string]string{"work_mem": "8MB"}, map[string]string{"work_mem": "8MB", "jit": "off"},
			map[string]string{"work_mem": "8MB", "archive_mode": "on", "archive_command": "/bin/true"}},
		{"one that archives already", nil, map[string]string{"archive_mode": "on", "archive_command": "cp %p /x"}, nil},
		{"one whose WAL files end sooner", map[string]string{"archive_timeout": "30"}, map[string]string{"archive_timeout": "30"},
			map[string]string{"archive_timeout": "30", "archive_mode": "on", "archive_command": "/bin/true"}},
		{"one that is not to archive", nil, map[string]string{"Archive_Mode": "off"}, nil},
	} {
		if diff := cmp.Diff(tc.want, withArchivingEnabled(tc.parameters, tc.configured)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", tc.name, diff)
		}
	}
}
