package patroni

// AbsentStandby is the value of synchronous_standby_names in strict mode while no replica is synchronous. No member can
// have this name. Patroni's own strict mode uses "*", with which a logical subscriber or pg_basebackup confirms commits.
const AbsentStandby = `"pgha strict mode"`

// strictKey in the postgresql section of the dynamic configuration makes the launcher write AbsentStandby.
const strictKey = "pgha_strict"

// strictPatch sets or removes strictKey.
func strictPatch(current map[string]any, strict bool) map[string]any {
	section, _ := current["postgresql"].(map[string]any)
	var want any
	if strict {
		want = true
	}
	if section[strictKey] == want {
		return nil
	}
	return map[string]any{"postgresql": map[string]any{strictKey: want}}
}
