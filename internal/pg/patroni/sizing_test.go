package patroni

import "testing"

func TestTempFileLimit(t *testing.T) {
	for want, c := range map[string]Config{
		"128MB":     {DataDiskBytes: 200 * mib},
		"10240MB":   {DataDiskBytes: 100 * gib, DiskBytes: gib},
		"1048576MB": {DataDiskBytes: 100_000 * gib},
		"-1":        {Postgres: map[string]string{"temp_file_limit": "-1"}},
	} {
		got := ""
		for _, p := range c.Parameters() {
			if p.Name == "temp_file_limit" {
				got = p.Value
			}
		}
		if got != want {
			t.Errorf("temp_file_limit is %q, want %q", got, want)
		}
	}
}
