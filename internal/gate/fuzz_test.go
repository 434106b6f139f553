package gate

import "testing"

// FuzzParseRecord fuzzes the gate's record, which any etcd voter could write.
func FuzzParseRecord(f *testing.F) {
	f.Add([]byte(Record{Owner: "n2", Epoch: 7, Seq: 100, PromiseMS: 2500, State: Open, LastOpened: "n2"}.Encode()))
	for _, s := range []string{"", "{}", "null", `{"epoch":-1}`, `{"owner":1}`,
		`{"owner":"n1","promise_ms":9223372036854775807,"state":"open"}`} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		r, err := ParseRecord(data)
		if err != nil {
			return
		}
		if r.Promise() <= 0 {
			t.Errorf("a promise of %d ms lasts %s", r.PromiseMS, r.Promise())
		}
		if again, err := ParseRecord([]byte(r.Encode())); err != nil || again != r {
			t.Errorf("a record does not survive being written: %+v, %+v, %v", r, again, err)
		}
	})
}
