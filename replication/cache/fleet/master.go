package fleet

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/internal/views"
)

// ErrRefused is returned when the master does not admit a node. Either the fleet is full, or it has another Lease or
// Coherence. The text names both sides.
var ErrRefused = errors.New("fleet: refused by the master")

var _ coterie.StateMachine = (*Master)(nil)

// Master decides on the node list of one fleet, and renews the terms of the nodes. Run it on a coterie.Replica with a
// durable log, such as consensus/raft, and pass that Replica as Config.Master. The zero value is ready to use.
//
// A node joins by its first renewal. It leaves by Close, or when it has not renewed for one lease. Each such change begins
// a new epoch. The time of the log only detects silent nodes: safety does not depend on it.
//
// If a master loses its log, the nodes form a new fleet with empty caches. Old values are possible for one lease then.
type Master struct {
	state state
}

// process is one start of a node.
type process struct {
	id          coterie.NodeID
	incarnation uint64
}

// member is one stay of a process in the node list.
type member struct {
	process
	since uint64 // epoch
}

// seat holds the master's knowledge of a member.
type seat struct {
	member
	adopted uint64 // the newest epoch that the member has reported
	silence time.Duration
}

// state is the master's snapshot, and its response to every command and query.
type state struct {
	fleet     uint64 // random identity
	epoch     uint64
	doubt     uint64 // the last epoch that expelled a node whose term may still run; 0 is none
	logTime   int64  // Unix nanoseconds
	lease     time.Duration
	coherence Coherence
	seats     []seat
}

// report is the renewal of one node. Its facts stay true, so other nodes may pass it on late or twice.
type report struct {
	process
	fleet     uint64
	adopted   uint64 // the node has no copies and no jobs from before this epoch
	waited    uint64 // the node has known this epoch for a whole lease, so all terms of earlier epochs are over
	lease     time.Duration
	coherence Coherence
	leaving   bool // the node has stopped serving
}

// Apply takes renewals and returns the node list. A malformed command changes nothing.
func (m *Master) Apply(e coterie.Entry) []byte {
	if reports, err := decodeReports(e.Command); err == nil {
		m.state.advance(e.Time.UnixNano())
		for _, r := range reports {
			m.state.renew(r)
		}
		m.state.expel()
	}
	return m.state.encode()
}

// advance counts a long gap in the log as a short one. An outage of the master then expels nobody.
func (s *state) advance(logTime int64) {
	passed := min(max(time.Duration(logTime-s.logTime), 0), s.lease/3)
	s.logTime = logTime
	for i := range s.seats {
		s.seats[i].silence += passed
	}
}

func (s *state) renew(r report) {
	if s.fleet == 0 || r.fleet == s.fleet && r.adopted > s.epoch { // a new master, or a master from an old backup
		*s = state{fleet: r.incarnation ^ uint64(s.logTime) | 1, logTime: s.logTime}
	}
	if len(s.seats) == 0 && s.doubt == 0 {
		s.lease, s.coherence = r.lease, r.coherence
	}
	if r.fleet != s.fleet {
		r.adopted, r.waited = 0, 0
	}
	if r.waited >= s.doubt {
		s.doubt = 0
	}
	switch i := slices.IndexFunc(s.seats, func(seat seat) bool { return seat.id == r.id }); {
	case i < 0:
		if !r.leaving && s.admits(r.lease, r.coherence) == nil {
			s.epoch++
			s.seats = append(s.seats, seat{member: member{r.process, s.epoch}})
			if r.fleet != 0 && r.fleet != s.fleet { // terms of the earlier master may still run
				s.doubt = s.epoch
			}
		}
	case s.seats[i].process != r.process: // the name is free when its holder has fallen silent
	case r.leaving:
		s.epoch++
		s.seats = slices.Delete(s.seats, i, i+1)
	default:
		s.seats[i].silence, s.seats[i].adopted = 0, max(s.seats[i].adopted, r.adopted)
	}
}

func (s *state) admits(lease time.Duration, coherence Coherence) error {
	switch {
	case lease != s.lease || coherence != s.coherence:
		return fmt.Errorf("%w: Config.Lease and Coherence are %v and %v, but the fleet has %v and %v; stop all nodes to change them",
			ErrRefused, lease, coherence, s.lease, s.coherence)
	case len(s.seats) >= maxNodes:
		return fmt.Errorf("%w: the fleet has reached its limit of %d nodes", ErrRefused, maxNodes)
	}
	return nil
}

func (s *state) expel() {
	before := len(s.seats)
	s.seats = slices.DeleteFunc(s.seats, func(seat seat) bool { return seat.silence > s.lease })
	if len(s.seats) < before {
		s.epoch += uint64(before - len(s.seats))
		s.doubt = s.epoch
	}
}

// settled reports whether no node acts in an earlier epoch any more.
func (s *state) settled() bool {
	return s.doubt == 0 && !slices.ContainsFunc(s.seats, func(seat seat) bool { return seat.adopted < s.epoch })
}

func (s *state) ids() []coterie.NodeID {
	ids := make([]coterie.NodeID, len(s.seats))
	for i, seat := range s.seats {
		ids[i] = seat.id
	}
	return ids
}

// Query returns the node list, for any query.
func (m *Master) Query([]byte) ([]byte, error) { return m.state.encode(), nil }

// Snapshot freezes the node list.
func (m *Master) Snapshot() (func(io.Writer) error, error) {
	return views.Snapshot(m.state.encode()), nil
}

// MachineKind returns "fleet.Master": see consensus.Kinded.
func (*Master) MachineKind() string { return "fleet.Master" }

// Restore replaces the node list by a snapshot.
func (m *Master) Restore(from io.Reader) error {
	b, err := io.ReadAll(io.LimitReader(from, 1<<20))
	if err != nil {
		return fmt.Errorf("fleet: snapshot of the master: %w", err)
	}
	s, err := decodeState(b)
	if err == nil {
		m.state = s
	}
	return err
}

func (s *state) encode() []byte {
	b := appendNumbers([]byte{format}, s.fleet, s.epoch, s.doubt, uint64(s.logTime), uint64(s.lease), uint64(s.coherence))
	b = views.AppendNodes(b, s.ids())
	for _, seat := range s.seats {
		b = appendNumbers(b, seat.incarnation, seat.since, seat.adopted, uint64(seat.silence))
	}
	return b
}

func decodeState(b []byte) (state, error) {
	r := wire.NewReader(b)
	if _, err := r.Format(format, "state of a fleet master"); err != nil {
		return state{}, err
	}
	s := state{
		fleet: r.Uvarint(), epoch: r.Uvarint(), doubt: r.Uvarint(), logTime: int64(r.Uvarint()),
		lease: readDuration(&r), coherence: Coherence(r.Int(int(Update))),
	}
	for _, id := range readIDs(&r) {
		s.seats = append(s.seats, seat{member{process{id, r.Uvarint()}, r.Uvarint()}, r.Uvarint(), readDuration(&r)})
	}
	if err := r.Done(); err != nil {
		return state{}, fmt.Errorf("fleet: not the state of a fleet.Master: %w", err)
	}
	return s, nil
}

func readIDs(r *wire.Reader) []coterie.NodeID {
	ids := views.ReadNodes(r, r.Count(2), maxNodes)
	if err := views.CheckNodes(ids, maxNodes); err != nil {
		r.Fail("node list: %v", err)
	}
	return ids
}

func encodeReports(reports ...report) []byte {
	ids := make([]coterie.NodeID, len(reports))
	for i, r := range reports {
		ids[i] = r.id
	}
	b := views.AppendNodes([]byte{format}, ids)
	for _, r := range reports {
		b = appendNumbers(b, r.incarnation, r.fleet, r.adopted, r.waited, uint64(r.lease), uint64(r.coherence))
		b = wire.AppendBool(b, r.leaving)
	}
	return b
}

func decodeReports(command []byte) (reports []report, err error) {
	r := wire.NewReader(command)
	if _, err := r.Format(format, "command of a fleet master"); err != nil {
		return nil, err
	}
	for _, id := range readIDs(&r) {
		next := report{
			process: process{id, r.Uvarint()}, fleet: r.Uvarint(), adopted: r.Uvarint(), waited: r.Uvarint(),
			lease: readDuration(&r), coherence: Coherence(r.Int(int(Update))), leaving: r.Bool(),
		}
		if next.incarnation == 0 || next.lease < minLease {
			r.Fail("report without an incarnation or a lease")
		}
		reports = append(reports, next)
	}
	return reports, r.Done()
}
