package abd_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/greeting"
	"github.com/coterie-go/coterie/internal/wire"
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
		cores: map[nodeID]*abd.Core{}, done: map[uint64]string{},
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
			s.cores[id] = core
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

// Server b has met both disks of a. So a must not count with its empty disk, even if c starts only later.
func TestWipeIsNoticedBeforeAllServersHaveStarted(t *testing.T) {
	s := newStage(t, 3).add("a", "b")
	s.write("a", "v")
	s.restart("b")
	s.wipe("a")
	s.add("c")
	s.Crash("b")
	require.Equal(t, "v", s.read("c"))
}

func TestWipeIsNoticedBesideAServerThatNeverStarts(t *testing.T) {
	s := newStage(t, 5).add("a", "b", "c", "d")
	s.Crash("d")
	s.write("a", "v")
	s.Restart("d")
	for _, id := range names(3) {
		s.wipe(id)
	}
	require.Equal(t, "v", s.read("d"))
}

func TestByzantineGroupWaitsForNoVerdict(t *testing.T) {
	masking, err := quorum.Symmetric(quorum.Masking(names(5)...))
	require.NoError(t, err)
	s := newStage(t, 5)
	s.cfg = abd.Config{System: masking, Form: abd.Safe, Faulty: 1}
	s.add(names(4)...).write("a", "v")
	s.Crash("b")
	s.Wipe("b")
	s.Restart("b")
	read := s.begin("a", "")
	require.NoError(t, s.Run(200*time.Millisecond))
	require.Equal(t, "v", s.done[read])
}

func TestSystemCanBeCorrectedUntilARegisterIsStored(t *testing.T) {
	s := newStage(t, 3)
	right, wrong := s.cfg.System, majority(t, "a", "b", "typo")
	s.cfg.System = wrong
	s.add("a", "b")
	s.cfg.System = right
	s.restart("a")
	s.restart("b")
	s.write("a", "v")
	s.restart("a")
	require.Equal(t, "v", s.read("a"))

	core, err := abd.NewCore(abd.Config{ID: "b", System: wrong, Seed: 1})
	require.NoError(t, err)
	for _, record := range s.Records("b") {
		if err = core.Replay(record); err != nil {
			break
		}
	}
	require.ErrorContains(t, err, "written with other quorums")
}

func TestJournalsWithAShortRecordOrNoneGetAFullRecord(t *testing.T) {
	s := newStage(t, 3).add("a", "b")
	s.write("a", "v")
	records := s.Records("a")
	register := records[len(records)-1]
	directory := greeting.Directory{Disk: 7, Starts: 1, Incarnations: []greeting.ID{8}}
	short := append(directory.Append(wire.AppendString([]byte{2}, "a")), 0)
	for _, journal := range [][][]byte{{register}, {short, register}} {
		core, err := abd.NewCore(abd.Config{ID: "a", System: s.cfg.System, Seed: 1})
		require.NoError(t, err)
		for _, record := range journal {
			require.NoError(t, core.Replay(record))
		}
		core.Tick(s.Now())
		r := wire.NewReader(core.Ready().Save[0])
		require.EqualValues(t, 3, r.Byte())
		require.Equal(t, "a", r.String())
		saved := greeting.ReadDirectory(&r)
		require.NotZero(t, saved.Disk)
		require.Equal(t, len(journal) == 2, saved.Disk == directory.Disk)
	}
}
