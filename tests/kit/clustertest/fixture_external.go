package clustertest

// ExternalFixture has the fixture's scripts, for a server that pgha does not manage. Session is an argument for psql -d.
var ExternalFixture = struct{ Database, Session, Objects, State string }{fixtureDatabase, fixtureSession, fixtureObjects, fixtureState}
