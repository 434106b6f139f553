package ops

// Fork describes how a node's stopped data continues on a new timeline before a generation starts.
type Fork struct {
	// Follow is the timeline to replay. The new timeline gets a number above Above.
	Follow, Above uint32
	// RestoreCommand fetches archived WAL. Without one, the data replays only its own WAL.
	RestoreCommand string
	// MustReach is a WAL position. PostgreSQL itself takes a damaged record for the end of the WAL.
	MustReach uint64
	// Rewound means that the data is known to lack commits, and Detached that the original cluster still runs.
	Rewound, Detached bool
}
