package conditions

import (
	"fmt"
	"time"
)

// tuning is a reason for settings other than the defaults. A row lists the reasons that its scenarios may have, and the page prints
// the settings that the adapters choose for them.
type tuning uint

const (
	usual     tuning = 1 << iota // all rows have it
	named                        // the nodes know their group
	small                        // keep little log, and take snapshots often
	far                          // the links and the disks are slow
	slowDisks                    // each sync takes slowSync
	restored                     // the first start after a restore of the whole group
	replaced                     // the steps of the manual for a lost disk
	aged                         // short time constants, and a short memory for finished work
)

// smallLog is the number of bytes of log that a node keeps with the tuning small.
const smallLog = 64 << 10

// longestTime is the longest time constant of a node with the tuning aged.
const longestTime = 30 * time.Second

// tuned returns the value for a field of a Config if the process has the reason, and otherwise the zero value.
func tuned[T any](p *process, reason tuning, field string, value T) (zero T) {
	if p.tuning&reason == 0 {
		return zero
	}
	if reason != named && reason != usual { // those values are names, keys and transports
		field = fmt.Sprintf("%s: %v", field, value)
	}
	p.tunedFields = append(p.tunedFields, field)
	return value
}

// slowTimeout returns the value for a timeout that must outlast several syncs.
func slowTimeout(p *process, field string) time.Duration {
	return tuned(p, slowDisks, field, 5*slowSync)
}

func acceptJournal(p *process) bool { return tuned(p, restored, "AcceptJournal", true) }

func groupName(p *process) string { return tuned(p, named, "Group", p.group.name) }
