package doctor

import "pgha/api"

var recoveryChecks = []Check{
	{
		ID: "recovery-key", Group: "backups", Subject: "that the recovery key has been exported",
		Impact: "Without the recovery key, the backups cannot be read after all hosts are lost.",
		Remedy: "Save the output of pgha backup key in a password manager, not on these hosts. " +
			"Save it again whenever the repository or its access key changes.",
		cluster: fromStatus(api.CodeRecoveryKeyUnsaved),
	},
}
