package doctor

import "pgha/api"

var recoveryChecks = []Check{
	{
		ID: "recovery-key", Group: "backups", Looks: "that somebody has seen the key to the backups",
		Why:     "Without it nobody can read the backups when all hosts are lost.",
		Mend:    "Keep what pgha backup key prints where you keep passwords, and not on these hosts. When the store or its key has changed, so has this one.",
		cluster: fromStatus(api.CodeRecoveryKeyUnsaved),
	},
}
