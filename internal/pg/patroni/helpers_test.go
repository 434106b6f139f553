package patroni

const (
	testScope    = "lab-one"
	testUser     = "pgha"
	testPassword = `p"a'ss: #{on} \1`
)
