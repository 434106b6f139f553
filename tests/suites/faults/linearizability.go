package faults

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/anishathalye/porcupine"
)

// registerModel models a single register, whose state is its value.
var registerModel = porcupine.Model{
	Partition: func(history []porcupine.Operation) [][]porcupine.Operation {
		byKey := map[int][]porcupine.Operation{}
		for _, o := range history {
			key := o.Input.(Op).Key
			byKey[key] = append(byKey[key], o)
		}
		var parts [][]porcupine.Operation
		for _, p := range byKey {
			parts = append(parts, p)
		}
		return parts
	},
	Init: func() any { return 0 },
	Step: func(state, input, _ any) (bool, any) {
		value, op := state.(int), input.(Op)
		switch op.Kind {
		case Read:
			return op.Value == value, value
		case Write:
			return true, op.Value
		default:
			if value == op.Old {
				return op.Swapped || op.Outcome == Unknown, op.Value
			}
			return !op.Swapped, value
		}
	},
	DescribeOperation: func(input, _ any) string {
		op := input.(Op)
		return fmt.Sprintf("%s %s %d: %d→%d %v %s", op.Client, op.Kind, op.Key, op.Old, op.Value, op.Swapped, op.Outcome)
	},
}

// errNotLinearizable distinguishes a proven violation from a check that timed out.
var errNotLinearizable = errors.New("not linearizable")

// CheckLinearizable verifies that the register operations have a sequential order in which each takes effect between its call and
// its return. Registers start at 0. An operation with an unknown outcome may take effect at any time after its call, or never.
// Exceeding timeout is also an error.
func CheckLinearizable(ops []Op, timeout time.Duration) error {
	// Each unknown outcome can double the search, and a long stall leaves dozens. Most of these operations never take effect.
	if searchOrder(withoutUnseenWrites(ops), timeout) == nil {
		return nil
	}
	return searchOrder(ops, timeout)
}

// withoutUnseenWrites drops the operations with an unknown outcome whose value no client has read or expected. An order of the rest
// is also one of all, with the dropped operations at its end.
func withoutUnseenWrites(ops []Op) []Op {
	type content struct{ key, value int }
	seen := map[content]bool{}
	for _, op := range ops {
		if op.Kind == Read {
			seen[content{op.Key, op.Value}] = true
		}
		if op.Swapped {
			seen[content{op.Key, op.Old}] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(ops), func(op Op) bool { return op.Outcome == Unknown && !seen[content{op.Key, op.Value}] })
}

func searchOrder(ops []Op, timeout time.Duration) error {
	var history []porcupine.Operation
	clients := map[string]int{}
	for _, op := range ops {
		if op.Kind == Append || op.Outcome == Refused || op.Kind == Read && op.Outcome != Acknowledged {
			continue
		}
		client, ok := clients[op.Client]
		if !ok {
			client = len(clients)
			clients[op.Client] = client
		}
		end := int64(op.Return)
		if op.Outcome == Unknown {
			end = math.MaxInt64
		}
		history = append(history, porcupine.Operation{ClientId: client, Input: op, Call: int64(op.Invoke), Output: op, Return: end})
	}
	switch porcupine.CheckOperationsTimeout(registerModel, history, timeout) {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return fmt.Errorf("cannot tell within %s whether %d operations are linearizable", timeout, len(history))
	}
	return fmt.Errorf("%d operations are %w: no order of them explains what was read", len(history), errNotLinearizable)
}
