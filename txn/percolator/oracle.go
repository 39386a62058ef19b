package percolator

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/callopt"
	"github.com/coterie-go/coterie/internal/wire"
)

// TimeSource gives out timestamps. It must be safe for concurrent use.
type TimeSource interface {
	// Next returns a unique positive time. The time is above every time that any client received before the call.
	Next(ctx context.Context) (uint64, error)
}

// MemoryOracle is a [TimeSource] to go with a [MemoryStore]. It forgets its time with the process. The zero value works.
type MemoryOracle struct{ last atomic.Uint64 }

// Next implements [TimeSource].
func (o *MemoryOracle) Next(ctx context.Context) (uint64, error) { return o.last.Add(1), ctx.Err() }

// rangeSize is how many times one command of format 1 reserves.
const rangeSize = 1 << 16

// Oracle is a replicated [TimeSource]. Its times rise across restarts and changes of leader.
//
// An Oracle reserves a range of times through the log. Before it gives out a time, a linearizable read confirms that
// no newer range exists. A deposed leader therefore gives out none. Concurrent callers share that read. Any number of
// Oracles may use one cluster, but each change between them costs a write to the log.
type Oracle struct {
	replica coterie.Replica
	begun   atomic.Uint64 // number of the newest confirmation that has begun

	turn        chan struct{} // its one slot guards the fields below
	confirmed   uint64        // number of the newest confirmation that has succeeded
	last, bound uint64        // the times above last and up to bound are unused
}

// NewOracle returns an oracle on a replica whose state machine is an [OracleState]. The replica may be any node of this
// process, or the result of consensus.Dial.
func NewOracle(replica coterie.Replica) *Oracle {
	return &Oracle{replica: replica, turn: make(chan struct{}, 1)}
}

// Next implements [TimeSource]. It returns the errors of the replica. A retry is always safe.
func (o *Oracle) Next(ctx context.Context) (uint64, error) {
	before := o.begun.Load()
	select {
	case o.turn <- struct{}{}:
		defer func() { <-o.turn }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	if o.confirmed <= before || o.last == o.bound { // only a confirmation that began within this call counts
		number := o.begun.Add(1)
		if err := o.confirm(ctx); err != nil {
			return 0, fmt.Errorf("percolator: oracle: %w", err)
		}
		o.confirmed = number
	}
	o.last++
	return o.last, nil
}

// confirm makes sure that the oracle has unused times of the newest range.
func (o *Oracle) confirm(ctx context.Context) error {
	if o.last < o.bound {
		if bound, err := decodeBound(o.replica.Read(ctx, []byte{format})); err != nil || bound == o.bound {
			return err
		}
	}
	bound, err := decodeBound(o.replica.Propose(callopt.Forward(ctx), []byte{format}))
	if err != nil {
		return err
	}
	if bound < o.bound+rangeSize {
		return fmt.Errorf("%w: its bound went from %d to %d", ErrOracleBehind, o.bound, bound)
	}
	o.last, o.bound = bound-rangeSize, bound
	return nil
}

// decodeBound decodes the result of a call, or passes on its error.
func decodeBound(data []byte, err error) (uint64, error) {
	if err != nil {
		return 0, err
	}
	r := wire.NewReader(data)
	if _, err := r.Format(format, "percolator oracle state"); err != nil {
		return 0, err
	}
	bound := r.Uint64()
	return bound, r.Done()
}

// OracleState is the coterie.StateMachine behind an [Oracle]: the end of the newest range. The zero value works.
type OracleState struct{ bound uint64 }

func (s *OracleState) encode() []byte { return wire.AppendUint64([]byte{format}, s.bound) }

// CheckCommand rejects a foreign command before it reaches the log.
func (s *OracleState) CheckCommand(command []byte) error {
	r := wire.NewReader(command)
	_, err := r.Format(format, "percolator oracle command")
	return cmp.Or(err, r.Done())
}

// Apply reserves the next range. A foreign command changes nothing and has no result.
func (s *OracleState) Apply(e coterie.Entry) []byte {
	if s.CheckCommand(e.Command) != nil {
		return nil
	}
	s.bound += rangeSize
	return s.encode()
}

// Query returns the bound.
func (s *OracleState) Query(query []byte) ([]byte, error) { return s.encode(), s.CheckCommand(query) }

// Snapshot freezes the bound.
func (s *OracleState) Snapshot() (func(io.Writer) error, error) {
	frozen := s.encode()
	return func(w io.Writer) error {
		_, err := w.Write(frozen)
		return err
	}, nil
}

// AdvanceSnapshot skips 4,096 times for each number of the gap: see consensus.Advancer. The default gap of a backup thus
// covers 62,500 reservations a second, so a restored oracle is above every time that the lost oracle gave out. The
// default gaps of all restores may add up to 130 years; beyond that the error is coterie.ErrTooLarge.
func (*OracleState) AdvanceSnapshot(snapshot []byte, gap uint64) ([]byte, error) {
	const step = rangeSize / 16
	const maxSteps = (1<<64 - 1<<60) / step
	bound, err := decodeBound(snapshot, nil)
	if err != nil {
		return nil, err
	}
	if left := maxSteps - min(bound/step, maxSteps); gap > left {
		return nil, fmt.Errorf("percolator: the gap %d is %w: the oracle can skip %d; give RestoreWithGap less", gap, coterie.ErrTooLarge, left)
	}
	return (&OracleState{bound + gap*step}).encode(), nil
}

// MachineKind returns "percolator.OracleState": see consensus.Kinded.
func (*OracleState) MachineKind() string { return "percolator.OracleState" }

// Restore reads a snapshot. After an error the state is unchanged.
func (s *OracleState) Restore(from io.Reader) error {
	bound, err := decodeBound(io.ReadAll(io.LimitReader(from, 64)))
	if err == nil {
		s.bound = bound
	}
	return err
}
