//go:build integration || full

package main

import "testing"

// TestUsageErrorsAsRoot covers the commands that require root before they check their flags.
func TestUsageErrorsAsRoot(t *testing.T) {
	checkUsageErrors(t, []usageCase{
		{"harden check --profile paranoid", 1, `no profile "paranoid": use server or strict`},
		{"harden apply --yes --rule max-auth", 1, `no rule "max-auth": did you mean sshd-max-auth-tries?`},
	})
}
