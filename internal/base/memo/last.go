package memo

import "reflect"

// Last holds the last result of a pure function whose input is not comparable. It is not safe for concurrent use.
type Last[In, Out any] struct {
	valid bool
	in    In
	out   Out
}

// Get returns compute(in). The caller must never change what in refers to. Errors are not cached.
func (l *Last[In, Out]) Get(in In, compute func(In) (Out, error)) (Out, error) {
	if l.valid && reflect.DeepEqual(l.in, in) {
		return l.out, nil
	}
	out, err := compute(in)
	*l = Last[In, Out]{valid: err == nil, in: in, out: out}
	return out, err
}
