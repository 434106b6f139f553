package harden

import (
	"context"
	"fmt"
	"math"
	"strings"
)

// PAM is configured the Debian way, through pam-auth-update profiles. The result survives package upgrades, and removing a
// profile restores the files in /etc/pam.d.

const (
	commonAuth     = "/etc/pam.d/common-auth"
	commonPassword = "/etc/pam.d/common-password"
	pwqualityConf  = "/etc/security/pwquality.conf"
	faillockConf   = "/etc/security/faillock.conf"
	pamConfigs     = "/usr/share/pam-configs/"
)

func pamRules() []Rule {
	return []Rule{
		{
			ID: "pam-password-quality", Title: "New passwords must be long and complex", Profile: Server,
			Why: "dictionary passwords are easy to guess",
			Refs: []string{"CIS Debian 12 1.1.0 5.3.1.3", "CIS Debian 12 1.1.0 5.3.2.3",
				"CIS Debian 12 1.1.0 5.3.3.2.1-8", "ANSSI R31", "ANSSI R68", "Lynis AUTH-9262"},
			Risk:       "even root cannot set a password of fewer than 14 characters",
			SkipReason: skipUnmanagedPAM, Items: passwordQualityItems,
		},
		{
			ID: "pam-password-history", Title: "The last 24 passwords are refused", Profile: Server,
			Why:        "a leaked password must not be reused",
			Refs:       []string{"CIS Debian 12 1.1.0 5.3.2.4", "CIS Debian 12 1.1.0 5.3.3.3.1-3"},
			SkipReason: skipUnmanagedPAM, Items: fixedItems(pamProfileItems("pgha-pwhistory", pwhistoryProfile, "password")...),
		},
		{
			ID: "pam-faillock", Title: "Four wrong passwords lock an account for 15 minutes", Profile: Server,
			Why:  "guessing takes years instead of hours",
			Refs: []string{"CIS Debian 12 1.1.0 5.3.2.2", "CIS Debian 12 1.1.0 5.3.3.1.1-2", "ANSSI R31", "Lynis AUTH-9282"},
			Risk: "an attacker who knows an account's name can lock its password; key logins are not affected, " +
				"and faillock --user NAME --reset unlocks it",
			SkipReason: skipUnmanagedPAM, Items: faillockItems,
		},
		{
			ID: "pam-faillock-root", Title: "Wrong passwords lock root, too", Profile: Strict,
			Why:        "root is the most common target of password guessing",
			Refs:       []string{"CIS Debian 12 1.1.0 5.3.3.1.3", "ANSSI R31"},
			Risk:       "wrong passwords lock root out of the console for 15 minutes; key logins are not affected",
			SkipReason: skipUnmanagedPAM,
			Items: fixedItems(
				Setting{Path: faillockConf, Name: "even_deny_root"},
				Setting{Path: faillockConf, Name: "root_unlock_time", Value: "900", Sep: " = ", OK: isLongLockout},
			),
		},
		{
			ID: "pam-no-empty-password", Title: "Empty passwords are rejected", Profile: Server,
			Why:        "an account created without a password must not be open to everyone",
			Refs:       []string{"CIS Debian 12 1.1.0 5.3.3.4.1"},
			Risk:       "accounts with an empty password cannot log in: set one",
			SkipReason: skipUnmanagedPAM, Items: noEmptyPasswordItems,
		},
	}
}

// skipUnmanagedPAM returns why pam-auth-update cannot be used, or "".
func skipUnmanagedPAM(h *Host) string {
	for _, path := range []string{commonAuth, commonPassword} {
		data, err := h.ReadFile(path)
		if err != nil {
			return "no " + path
		}
		if !strings.Contains(string(data), "# here are the per-package modules (the \"Primary\" block)") {
			return path + " was written by hand: pam-auth-update leaves it alone"
		}
	}
	return ""
}

// pamProfileItems returns the items that install and enable a profile.
func pamProfileItems(name, content, kind string) []Item {
	return []Item{
		File{Path: pamConfigs + name, Content: content},
		Command{
			Name: "PAM profile " + name, Want: "in use",
			Get: []string{"sed", "-n", "s/^Module: " + name + "$/in use/p", "/var/lib/pam/" + kind},
			Set: func(value string) [][]string {
				if value == "" {
					return [][]string{{"pam-auth-update", "--package", "--remove", name}}
				}
				return [][]string{{"pam-auth-update", "--package", "--enable", name}}
			},
		},
	}
}

func passwordQualityItems(_ context.Context, h *Host) ([]Item, error) {
	dropIns, err := h.glob("/etc/security/pwquality.conf.d/*.conf")
	if err != nil {
		return nil, err
	}
	// libpam-pwquality only recommends the dictionary, but rejects every password without it.
	items := []Item{Packages{Names: []string{"libpam-pwquality", "cracklib-runtime"}}}
	required := between(math.MinInt, -1) // a negative credit is a minimum count
	for _, s := range []struct {
		key, value string
		ok         func(string) bool
	}{
		{"difok", "2", atLeast(2)},
		{"minlen", "14", atLeast(14)},
		{"minclass", "4", nil},
		{"dcredit", "-1", required},
		{"ucredit", "-1", required},
		{"ocredit", "-1", required},
		{"lcredit", "-1", required},
		{"maxrepeat", "3", between(1, 3)}, // 0 is no limit
		{"maxsequence", "3", between(1, 3)},
		{"dictcheck", "1", nil},
		{"enforcing", "1", nil},
	} {
		item := Setting{Path: pwqualityConf, Name: s.key, Value: s.value, Sep: " = ", OK: s.ok}
		// The main file is read last and must not loosen stricter values in drop-ins.
		for _, path := range dropIns {
			data, err := h.ReadFile(path)
			if err != nil {
				return nil, fmt.Errorf("read %s: %w", path, err)
			}
			if value, ok := item.lookup(data); ok {
				item.Value = s.value
				if item.accepts(value) {
					item.Value = value
				}
			}
		}
		items = append(items, item)
	}
	return append(items, Setting{Path: pwqualityConf, Name: "enforce_for_root"}), nil
}

// pwhistoryProfile must run after pwquality (1024), which prompts for the password, and before pam_unix (256), which stores it.
const pwhistoryProfile = `Name: Refuse passwords that were used before (pgha)
Default: yes
Priority: 512
Password-Type: Primary
Password:
	requisite	pam_pwhistory.so remember=24 enforce_for_root try_first_pass use_authtok
Password-Initial:
	requisite	pam_pwhistory.so remember=24 enforce_for_root
`

// On success pam_unix skips the following modules, so only a wrong password reaches authfail. The account phase resets the
// failure count after a login. authsucc is never reached, but scanners require it.
const (
	preauthProfile = `Name: Lock accounts after wrong passwords: look (pgha)
Default: yes
Priority: 1024
Auth-Type: Primary
Auth:
	required	pam_faillock.so preauth
Account-Type: Primary
Account:
	required	pam_faillock.so
`
	authfailProfile = `Name: Lock accounts after wrong passwords: count (pgha)
Default: yes
Priority: 0
Auth-Type: Primary
Auth:
	[default=die]	pam_faillock.so authfail
	sufficient	pam_faillock.so authsucc
`
)

// isLongLockout accepts unlock times of at least 15 minutes; 0 means forever.
func isLongLockout(value string) bool { return value == "0" || value == "never" || atLeast(900)(value) }

func faillockItems(context.Context, *Host) ([]Item, error) {
	items := []Item{
		Setting{Path: faillockConf, Name: "deny", Value: "4", Sep: " = ", OK: between(1, 4)},
		Setting{Path: faillockConf, Name: "unlock_time", Value: "900", Sep: " = ", OK: isLongLockout},
		Setting{Path: faillockConf, Name: "fail_interval", Value: "900", Sep: " = ", OK: atLeast(900)},
	}
	// Enable the counting profile first. On its own it never blocks a correct password, and the preauth profile does nothing without it.
	items = append(items, pamProfileItems("pgha-faillock-count", authfailProfile, "auth")...)
	return append(items, pamProfileItems("pgha-faillock-look", preauthProfile, "auth")...), nil
}

// noEmptyPasswordItems removes nullok directly from common-auth. pam-auth-update and package upgrades preserve options edited there.
func noEmptyPasswordItems(context.Context, *Host) ([]Item, error) {
	edit := func(script string) [][]string {
		return [][]string{{"sed", "--in-place", "--follow-symlinks", "--regexp-extended", script, commonAuth}}
	}
	return []Item{Command{
		Name: "option nullok of pam_unix in common-auth", Want: "",
		Get: []string{"sed", "-nE", `s/^auth.*pam_unix\.so.*\bnullok\b.*$/nullok/p`, commonAuth},
		Set: func(value string) [][]string {
			if value == "" {
				return edit(`/^auth.*pam_unix\.so/{s/ nullok\b//;s/ +$//}`)
			}
			return edit(`/^auth.*pam_unix\.so/{s/(pam_unix\.so) ?/\1 nullok /;s/ +$//}`)
		},
	}}, nil
}
