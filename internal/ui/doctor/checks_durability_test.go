package doctor

import "pgha/api"

var durabilityCases = []checkCase{
	{"data-settings", "acknowledged too early", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Postgres.Evidence = &api.Evidence{Looked: true,
			Dangers: []api.Danger{{Name: "fsync", Value: "off", Harm: "HARM", Commits: true, Command: "pgha reload n1"}}}
	}, Critical, "fsync=off: HARM", "pgha reload n1"},
	{"data-settings", "some commits, and a log", func(_ *Observation, n1, _ *Facts) {
		n1.Pgha.Report.Postgres.Evidence = &api.Evidence{Looked: true, Dangers: []api.Danger{
			{Name: "log_directory", Value: "/x", Harm: "HARM", Command: "pgha one"},
			{Name: "synchronous_commit", Value: "off", Whose: "role batch", Harm: "HARM", Commits: true, Command: "pgha two"},
		}}
	}, Warning, "log_directory=/x: HARM (pgha one); synchronous_commit=off for role batch: HARM (pgha two)", "after each setting"},
	{"data-settings", "taken back", func(_ *Observation, _, n2 *Facts) {
		n2.Pgha.Report.Postgres.Evidence = &api.Evidence{Looked: true,
			TakenBack: []api.TakenBack{{Name: "ssl_cert_file", Value: "/x", Why: "WHY", At: now}}}
	}, Note, "ALTER SYSTEM had set ssl_cert_file to '/x', and pgha reverted it: WHY", "pgha events"},
	{"problems", "told by the settings", func(_ *Observation, n1, _ *Facts) {
		d := api.Danger{Name: "fsync", Value: "off", Harm: "HARM", Command: "pgha reload n1"}
		n1.Pgha.Report.Postgres.Evidence, n1.Pgha.Report.Problems =
			&api.Evidence{Looked: true, Dangers: []api.Danger{d}}, []string{d.String()}
	}, OK, "", ""},
	{"data-settings", "nothing wrong",
		func(_ *Observation, n1, _ *Facts) { n1.Pgha.Report.Postgres.Evidence = &api.Evidence{Looked: true} }, OK, "", ""},
}
