package postgres

import "testing"

func TestParseStartupError(t *testing.T) {
	for _, c := range []struct{ name, text, want string }{
		{"a wrong value", "2026-11-23 15:21:19.478 GMT [15892] FATAL:  invalid value for parameter \"work_mem\": \"64XB\"\n2026-11-23 15:21:19.478 GMT [15892] HINT:  Valid units for this parameter are \"B\", \"kB\".\n",
			`invalid value for parameter "work_mem": "64XB": Valid units for this parameter are "B", "kB"`},
		{"a wrong file", "x LOG:  skipping missing configuration file \"/a/postgresql.auto.conf\"\nx LOG:  unrecognized configuration parameter \"nosuch\" in file \"/a\" line 2\nx FATAL:  configuration file \"/a\" contains errors\n",
			`unrecognized configuration parameter "nosuch" in file "/a" line 2`},
		{"a wrong value in a file", "x LOG:  invalid value for parameter \"work_mem\": \"64XB\"\nx HINT:  Valid units for this parameter are \"B\".\nx FATAL:  configuration file \"/a\" contains errors\n",
			`invalid value for parameter "work_mem": "64XB": Valid units for this parameter are "B"`},
		{"plain words", "x LOG:  skipping missing configuration file \"/a\"\npostgres: superuser_reserved_connections (5) must be less than max_connections (4)\n",
			"postgres: superuser_reserved_connections (5) must be less than max_connections (4)"},
		{"nothing", "", ""},
	} {
		if got := ParseStartupError(c.text); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
