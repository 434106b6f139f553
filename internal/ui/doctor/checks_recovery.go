package doctor

import "pgha/api"

var recoveryChecks = []Check{
	{
		ID: "recovery-key", Group: "backups", Subject: "that somebody has seen the key to the backups",
		Impact:  "Without it nobody can read the backups when all hosts are lost.",
		Remedy:  "Keep what pgha backup key prints where you keep passwords, and not on these hosts. When the store or its key has changed, so has this one.",
		cluster: fromStatus(api.CodeRecoveryKeyUnsaved),
	},
}
