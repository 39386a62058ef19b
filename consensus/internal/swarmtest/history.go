package swarmtest

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/coterie-go/coterie/replication/consistency"
)

// RegisterLog records the clients' operations on one register.
type RegisterLog = consistency.Recorder[consistency.Access[string], consistency.Answer[string]]

// CounterLog records the clients' operations on a counter.
type CounterLog = consistency.Recorder[consistency.CounterIn, int64]

// Registers are those that the clients of a Cluster use.
type Registers struct {
	now  func() time.Time
	logs map[string]*RegisterLog
}

// Any returns one of three registers.
func (r *Registers) Any(random *rand.Rand) (key string, log *RegisterLog) {
	key = string(rune('p' + random.IntN(3)))
	if r.logs == nil {
		r.logs = map[string]*RegisterLog{}
	}
	if r.logs[key] == nil {
		r.logs[key] = &RegisterLog{Now: r.now}
	}
	return key, r.logs[key]
}

// Linearizable returns an error for the first register that is not.
func (r *Registers) Linearizable() error {
	for _, key := range slices.Sorted(maps.Keys(r.logs)) {
		if err := LinearizableRegister(key, r.logs[key]); err != nil {
			return err
		}
	}
	return nil
}

// LinearizableRegister returns an error if a register, empty at first, is not linearizable.
func LinearizableRegister(name string, log *RegisterLog) error {
	r, err := consistency.Linearizable(context.Background(), log.History(), consistency.Register(""))
	if err == nil && r.Verdict != consistency.Holds {
		err = fmt.Errorf("register %s is not linearizable: %v", name, r)
	}
	return err
}

// LinearizableCounter returns an error if a counter is found not to be linearizable within the timeout; 0 looks until
// it is decided. The search may take very long if the outcome of some operations is unknown.
func LinearizableCounter(log *CounterLog, timeout time.Duration) error {
	ctx := context.Background()
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	r, err := consistency.Linearizable(ctx, log.History(), consistency.Counter())
	if err == nil && (r.Verdict == consistency.Violated || timeout == 0 && r.Verdict != consistency.Holds) {
		err = fmt.Errorf("the counter is not linearizable: %v", r)
	}
	return err
}
