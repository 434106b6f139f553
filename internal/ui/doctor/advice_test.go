package doctor

import "pgha/internal/pg/postgres/schemacheck"

func advise(topic schemacheck.Topic) func(*Observation, *Facts, *Facts) {
	return func(_ *Observation, n1, _ *Facts) {
		n1.Advice.Items = []schemacheck.Advice{{Topic: topic, Database: "my app", Text: "public.t", SQL: `VACUUM "it's"`}}
	}
}

var adviceCases = []checkCase{
	{"bloat", "found", advise(schemacheck.Bloat), Note, "in database my app, public.t", `pgha psql -d 'my app' -c 'VACUUM "it'\''s"'`},
	{"bloat", "another topic", advise(schemacheck.VacuumBacklog), OK, "", ""},
	{"bloat", "out of time", func(_ *Observation, n1, _ *Facts) { n1.Advice.Unexamined = 7 }, Note, "not examined", "pgha help schema"},
	{"vacuum-backlog", "found", advise(schemacheck.VacuumBacklog), Note, "public.t", "pgha psql"},
	{"duplicate-indexes", "found", advise(schemacheck.DuplicateIndex), Note, "public.t", "pgha psql"},
}
