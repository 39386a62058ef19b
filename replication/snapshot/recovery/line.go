package recovery

import (
	"errors"
	"fmt"
)

// ErrNoLine is returned when no choice of checkpoints is consistent. Include the initial states, which always are.
var ErrNoLine = errors.New("recovery: the checkpoints have no recovery line")

// Vector describes a state of one process. Element q is the newest step of process q on which the state depends, or 0.
// The process's own element is its newest step.
type Vector []uint64

func (v Vector) merge(other Vector) {
	for i, n := range other {
		v[i] = max(v[i], n)
	}
}

func (v Vector) within(limit Vector) bool {
	for i, n := range v {
		if n > limit[i] {
			return false
		}
	}
	return true
}

// RecoveryLine returns the index of one checkpoint for each process. It is the newest choice in which no checkpoint
// depends on a step after another chosen checkpoint. checkpoints[p] lists the checkpoints of process p, oldest first.
// For a process that has not crashed, add its current state.
func RecoveryLine(checkpoints [][]Vector) ([]int, error) { //nolint:revive // "recovery line" is the term of the field
	line, kept := make([]int, len(checkpoints)), make(Vector, len(checkpoints))
	for p, list := range checkpoints {
		if len(list) == 0 {
			return nil, ErrNoLine
		}
		for i, v := range list {
			if len(v) != len(checkpoints) || i > 0 && !list[i-1].within(v) {
				return nil, fmt.Errorf("recovery: checkpoint %d of process %d needs %d elements that do not fall", i, p, len(line))
			}
			line[p], kept[p] = i, v[p]
		}
	}
	for moved := true; moved; {
		moved = false
		for p, list := range checkpoints {
			for !list[line[p]].within(kept) {
				if line[p]--; line[p] < 0 {
					return nil, ErrNoLine
				}
				kept[p], moved = list[line[p]][p], true
			}
		}
	}
	return line, nil
}
