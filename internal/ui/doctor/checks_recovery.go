package doctor

var recoveryChecks = []Check{
	{
		ID: "recovery-key", Group: "backups", Looks: "that somebody has seen the key to the backups",
		Why:     "Without it nobody can read the backups when all hosts are lost.",
		Mend:    "Keep what pgha backup key prints where you keep passwords, and not on these hosts. When the store or its key has changed, so has this one.",
		cluster: decideRecoveryKey,
	},
}

func decideRecoveryKey(o *Observation) verdict {
	if len(o.Status.Backups.KeyToDo()) == 0 {
		return verdict{}
	}
	return note("nobody has seen the recovery key of the backups: they are lost with the hosts", "pgha backup key")
}
