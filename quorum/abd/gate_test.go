package abd_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/quorum"
	"github.com/coterie-go/coterie/quorum/abd"
	"github.com/coterie-go/coterie/transport/sim"
)

type nodeID = coterie.NodeID

// stage is a world without faults, in which a test plays one schedule on the register "x".
type stage struct {
	*sim.World
	t         *testing.T
	cfg       abd.Config // of the next starts
	cores     map[nodeID]*abd.Core
	release   map[nodeID]int // 1 or 2 for a node that is not upgraded
	done      map[uint64]string
	rejection error
	last      uint64
}

const noResponse = "no answer"

func majority(t *testing.T, ids ...nodeID) quorum.ReadWrite {
	system, err := quorum.Symmetric(quorum.Majority(ids...))
	require.NoError(t, err)
	return system
}

func newStage(t *testing.T, servers int) *stage {
	w, err := sim.New(sim.Config{Seed: 1, StepTime: -1, Link: sim.Link{Latency: sim.Fixed(time.Millisecond)}, Disk: sim.Disk{Sync: sim.Fixed(0)}})
	require.NoError(t, err)
	return &stage{
		World: w, t: t, cfg: abd.Config{System: majority(t, names(servers)...)},
		cores: map[nodeID]*abd.Core{}, release: map[nodeID]int{}, done: map[uint64]string{},
	}
}

func (s *stage) wait() { require.NoError(s.t, s.Run(2*time.Second)) }

func (s *stage) add(ids ...nodeID) *stage {
	for _, id := range ids {
		require.NoError(s.t, s.Add(id, sim.Node{New: func(uint64) (coterie.Core, sim.App) {
			cfg := s.cfg
			cfg.ID, cfg.Seed = id, s.Rand().Uint64()|1
			core, err := abd.NewCore(cfg)
			require.NoError(s.t, err)
			if s.cores[id] = core; s.release[id] != 0 {
				return newEarlier(s.t, core, s.release[id], cfg), sim.EventFunc(s.event)
			}
			return core, sim.EventFunc(s.event)
		}}))
	}
	s.wait()
	return s
}

func (s *stage) event(_ time.Time, event any) {
	switch e := event.(type) {
	case abd.ReadDone:
		s.done[e.ID] = string(e.Value)
	case abd.WriteDone:
		s.done[e.ID] = "written"
	case greeting.Report:
		if e.Err != nil {
			s.rejection = e.Err
		}
	}
}

// begin starts a write of the value, or a read if the value is empty.
func (s *stage) begin(at nodeID, value string) uint64 {
	s.last++
	id := s.last
	s.done[id] = noResponse
	require.NoError(s.t, s.Do(at, func(now time.Time, _ coterie.Core) {
		if value == "" {
			require.NoError(s.t, s.cores[at].Read(now, id, "x"))
		} else {
			require.NoError(s.t, s.cores[at].Write(now, id, "x", []byte(value)))
		}
	}))
	return id
}

func (s *stage) read(at nodeID) string {
	id := s.begin(at, "")
	s.wait()
	return s.done[id]
}

func (s *stage) write(at nodeID, value string) {
	id := s.begin(at, value)
	s.wait()
	require.Equal(s.t, "written", s.done[id])
}

func (s *stage) restart(id nodeID) {
	s.Crash(id)
	s.Restart(id)
	s.wait()
}

func (s *stage) wipe(id nodeID) {
	s.Crash(id)
	s.Wipe(id)
	s.Restart(id)
	s.wait()
}

// Server b acknowledges a write, loses its disk, and recovers from servers that get the write only later.
func TestAcknowledgementOfALostDiskCompletesNoWrite(t *testing.T) {
	s := newStage(t, 3).add("a", "b", "c", "writer")
	write := s.begin("writer", "v")
	require.NoError(t, s.Run(1500*time.Microsecond)) // the reports are in flight
	s.Cut("writer", "a")
	s.Cut("writer", "c")
	s.wait()
	s.Cut("writer", "b")
	s.Cut("b", "writer")
	s.wipe("b")
	s.Join("writer", "a")
	s.wait()
	require.Equal(t, noResponse, s.done[write], "only a has the value")
	s.HealAll()
	s.wait()
	require.Equal(t, "written", s.done[write])
}

// A server and a client miss the recoveries of three servers. Their verdicts must not make all three recover at once.
func TestAbsentNodesAcceptTheProofs(t *testing.T) {
	s := newStage(t, 5).add("a", "b", "c", "d", "e", "client")
	s.write("client", "v")
	s.Crash("e")
	s.Crash("client")
	for _, id := range names(3) {
		s.wipe(id)
		s.restart(id)
	}
	s.Crash("d")
	s.Restart("e")
	s.Restart("client")
	require.Equal(t, "v", s.read("e"))
	require.Equal(t, "v", s.read("client"))
}

// The older copy of c knows the previous disk of b.
func TestOlderCopyAccusesNobody(t *testing.T) {
	s := newStage(t, 3).add("a", "b", "c")
	older := s.CopyDisk("c")
	s.restart("c")
	s.wipe("b")
	s.write("a", "v")
	s.Crash("c")
	s.RestoreDisk("c", older)
	s.Restart("c")
	s.wait()
	s.Crash("a")
	require.Equal(t, "v", s.read("c"))
}

// The original directory has more starts than a directory lists, so it looks like a successor of the recovered copy.
func TestOriginalIsLostAfterItsCopyHasRecovered(t *testing.T) {
	s := newStage(t, 3).add("a", "b", "c")
	restore := func(disk sim.DiskCopy) {
		s.Crash("b")
		s.RestoreDisk("b", disk)
		s.Restart("b")
		s.wait()
	}
	older := s.CopyDisk("b")
	for range 20 {
		s.restart("b")
	}
	original := s.CopyDisk("b")
	restore(older)
	s.Cut("a", "c")
	s.write("a", "v")
	s.Crash("a")
	restore(original)
	require.Equal(t, noResponse, s.read("c"))
}

// Only a and b have a write. Neither time nor a restart lets b report before it has recovered from a.
func TestServerWithALostDiskReportsToNoNewClient(t *testing.T) {
	s := newStage(t, 3).add("a", "b", "c")
	s.Cut("a", "c")
	s.write("a", "v")
	s.Crash("a")
	s.Join("a", "c")
	s.Cut("b", "c")
	s.Cut("c", "b")
	s.wipe("b")
	s.add("client")
	require.Equal(t, noResponse, s.read("client"), "b has met no server")
	s.Join("c", "b")
	s.restart("b")
	require.Equal(t, noResponse, s.read("client"), "b has no verdict")
	s.Join("b", "c")
	s.restart("b")
	s.restart("b")
	require.Equal(t, noResponse, s.read("client"), "c has accepted the new disk")
	s.Restart("a")
	s.wait()
	s.Crash("a")
	require.Equal(t, "v", s.read("client"))
}

func TestRestartedServerReportsSoonAfterALongPartition(t *testing.T) {
	s := newStage(t, 3).add("a", "b", "c", "client")
	s.write("a", "v")
	s.Crash("a")
	s.Cut("b", "c")
	s.restart("b")
	require.NoError(t, s.Run(10*time.Minute))
	s.Join("b", "c")
	require.Equal(t, "v", s.read("client"))
}

// The directory of another group has a proof that is newer than all that this group knows.
func TestRecoveredServerOfAnotherGroupStaysOut(t *testing.T) {
	other := newStage(t, 3)
	other.Rand().Uint64()
	other.add("a", "b", "c").write("a", "theirs")
	other.wipe("b")
	s := newStage(t, 3).add("a", "b", "c")
	s.Crash("b")
	require.True(t, s.RestoreDisk("b", other.CopyDisk("b")))
	s.Restart("b")
	s.wait()
	require.Equal(t, noResponse, s.read("b"))
	require.Empty(t, s.read("a"))
}

// Each backup knows a later start of the servers whose backups are earlier. So two servers would wait for each other's registers.
func TestOperatorMayRestoreBackupsThatWereTakenOneByOne(t *testing.T) {
	s := newStage(t, 3).add("a", "b", "c")
	s.write("a", "v")
	backups := map[nodeID]sim.DiskCopy{}
	for _, id := range names(3) {
		backups[id] = s.CopyDisk(id)
		s.restart(id)
	}
	for _, id := range names(3) {
		s.Crash(id)
		s.RestoreDisk(id, backups[id])
	}
	for i, want := range []string{noResponse, "v", "v"} {
		s.cfg.AcceptJournal = i == 1
		for _, id := range names(3) {
			s.Crash(id)
			s.Restart(id)
		}
		s.wait()
		require.Equal(t, want, s.read("a"))
	}
}

func TestManyClientsAreServedAtOnce(t *testing.T) {
	s := newStage(t, 3).add("a", "b", "c")
	s.write("a", "v")
	var clients []nodeID
	for i := range 100 {
		clients = append(clients, nodeID(fmt.Sprint("client", i)))
	}
	s.add(clients...)
	for _, id := range clients {
		s.begin(id, "")
	}
	require.NoError(t, s.Run(10*time.Millisecond))
	for id := s.last - 99; id <= s.last; id++ {
		require.Equal(t, "v", s.done[id])
	}
}

func TestOtherSettingsAreRejected(t *testing.T) {
	masking, err := quorum.Symmetric(quorum.Masking(names(5)...))
	require.NoError(t, err)
	for name, odd := range map[string]abd.Config{
		"Config.System": {System: majority(t, names(5)...), Form: abd.Safe},
		"Config.Form":   {System: masking},
		"Config.Faulty": {System: masking, Form: abd.Safe},
	} {
		s := newStage(t, 5)
		s.cfg = abd.Config{System: masking, Form: abd.Safe, Faulty: 1}
		s.add(names(5)...).write("a", "v")
		s.cfg = odd
		require.Equal(t, noResponse, s.add("client").read("client"))
		require.ErrorContains(t, s.rejection, name)
	}
}

// earlier makes a Core look like release 1 or 2. It fails the test at a message or a record that this release cannot read.
type earlier struct {
	coterie.Core
	t     *testing.T
	peers *greeting.Peers // nil for release 1
	now   time.Time
	out   coterie.Outbox
}

func newEarlier(t *testing.T, core coterie.Core, release int, cfg abd.Config) *earlier {
	e := &earlier{Core: core, t: t}
	if release == 2 {
		var directory greeting.Directory
		directory.Start(rand.NewPCG(uint64(cfg.ID[0]), 1))
		e.peers = greeting.New(greeting.Config{ID: cfg.ID, Peers: cfg.System.Nodes()})
		e.peers.Say(directory)
	}
	return e
}

func (e *earlier) Tick(now time.Time) {
	e.now = now
	e.Core.Tick(now)
}

func (e *earlier) Step(now time.Time, from nodeID, payload []byte) (err error) {
	switch e.now = now; {
	case !greeting.Is(payload):
		require.EqualValues(e.t, 1, payload[0])
		err = e.Core.Step(now, from, payload)
	case e.peers != nil:
		_, err = e.peers.Step(from, payload, &e.out)
	}
	return err
}

func (e *earlier) Ready() coterie.Ready {
	if e.peers != nil {
		e.peers.Ready(e.now, &e.out)
	}
	r := e.Core.Ready()
	r.Send = append(slices.DeleteFunc(r.Send, func(m coterie.Envelope) bool { return greeting.Is(m.Payload) }), e.out.Take().Send...)
	return r
}

// newestFormat returns the greatest format byte in the journal of a node.
func (s *stage) newestFormat(id nodeID) (format int) {
	for _, record := range s.Records(id) {
		format = max(format, int(record[0]))
	}
	return format
}

func TestServersOfEarlierReleasesTakePart(t *testing.T) {
	for release := 1; release <= 2; release++ {
		s := newStage(t, 3)
		s.release["c"] = release
		s.add("a", "b", "c").Crash("b")
		s.write("a", "new")
		require.Equal(t, "new", s.read("c"))
		s.write("c", "old")
		s.Restart("b")
		if release == 2 {
			s.wipe("b")
		}
		s.Crash("a")
		require.Equal(t, "old", s.read("b"))
		require.Equal(t, release, s.newestFormat("a"), "a can go back")
		require.Equal(t, release, s.newestFormat("b"))
	}
}

// No server knows when the last client is upgraded.
func TestClientsOfEarlierReleasesAreServed(t *testing.T) {
	s := newStage(t, 3).add("a", "b", "c")
	require.Equal(t, 3, s.newestFormat("a"))
	s.release["one"], s.release["two"] = 1, 2
	s.add("one", "two").write("one", "v")
	s.restart("a")
	s.Crash("b")
	require.Equal(t, "v", s.read("two"))
}
