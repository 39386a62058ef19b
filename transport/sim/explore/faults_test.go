package explore_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/transport/sim/explore"
)

// herald announces a decision to the nodes b and c. Its fields switch the parts of a right protocol on.
type herald struct {
	coterie.Outbox
	id              coterie.NodeID
	resumes, resend bool

	decided bool
	missing []coterie.NodeID // the nodes that have not confirmed
	due     time.Time
}

func (h *herald) Replay([]byte) error {
	if h.decided = true; h.resumes && h.id == "a" {
		h.missing = []coterie.NodeID{"b", "c"}
	}
	return nil
}

func (h *herald) Step(_ time.Time, from coterie.NodeID, _ []byte) error {
	if h.id == "a" {
		h.missing = slices.DeleteFunc(h.missing, func(id coterie.NodeID) bool { return id == from })
		return nil
	}
	if !h.decided {
		h.decided = true
		h.Save([]byte("commit"))
	}
	h.Send(from, []byte("done"))
	return nil
}

func (h *herald) Tick(now time.Time) {
	for _, id := range h.missing {
		h.Send(id, []byte("commit"))
	}
	h.due = now.Add(time.Second)
}

func (h *herald) Ready() coterie.Ready {
	if h.resend && len(h.missing) > 0 {
		h.Wake(h.due)
	}
	return h.Take()
}

var errWaits = errors.New("a node waits forever")

func heralds(resumes, resend bool) explore.Model[bool] {
	return explore.Model[bool]{
		Nodes: toyIDs,
		New: func(id coterie.NodeID, _ uint64) coterie.Core {
			return &herald{id: id, resumes: resumes, resend: resend}
		},
		Calls: []explore.Call{{Node: "a", Name: "decide", Do: func(now time.Time, core coterie.Core) bool {
			h := core.(*herald)
			h.decided, h.missing = true, []coterie.NodeID{"b", "c"}
			h.Save([]byte("commit"))
			h.Tick(now)
			return true
		}}},
		View: func(core coterie.Core, _ bool, _ []any) bool { return core.(*herald).decided },
		Finally: func(decided []bool) error {
			if decided[0] && slices.Contains(decided, false) {
				return errWaits
			}
			return nil
		},
	}
}

// violated requires a violation that Replay finds again, and returns it.
func violated[V comparable](t *testing.T, m explore.Model[V]) *explore.ViolationError {
	t.Helper()
	result, err := explore.Check(m)
	var v *explore.ViolationError
	require.ErrorAs(t, err, &v, result)
	require.ErrorIs(t, explore.Replay(m, v.Run), v.Err, v.Run)
	return v
}

func TestCrashFallsAfterAWholeSaveAndBetweenMessages(t *testing.T) {
	m := heralds(false, true)
	m.Crashes, m.Timers = 1, 1
	v := violated(t, m)
	require.Equal(t, "0.!1.1", v.Run)
	require.Contains(t, v.Text, "a save \"commit\"\n   1 a crash records on the disk: 1\n")

	m.Finally = func(decided []bool) error {
		if decided[1] && !decided[2] {
			return errWaits
		}
		return nil
	}
	require.Contains(t, violated(t, m).Text, "a send to b: \"commit\"\n   1 a crash")

	m = heralds(true, true)
	m.Crashes, m.Timers = 2, 1
	require.True(t, explore.Run(t, m).Complete())
}

func TestCrashLosesTheMessageThatTheNodeHasTaken(t *testing.T) {
	m := heralds(true, false)
	m.Crashes = 1
	require.Regexp(t, `receive from a: "commit"\n.* crash records on the disk: 0`, violated(t, m).Text)
}

func TestLostMessageShowsAMissingRetry(t *testing.T) {
	m := heralds(true, false)
	require.True(t, explore.Run(t, m).Complete())
	m.Losses = 1
	require.Contains(t, violated(t, m).Text, `lose from a: "commit"`)

	m = heralds(true, true)
	for m.Timers = range 2 { // a timer that fires before the loss does not use up the retry
		m.Losses, m.Retries = 2, 0
		require.True(t, explore.Run(t, m).Complete())
	}
	m.Timers, m.Retries = 0, 1
	_, err := explore.Check(m)
	require.ErrorIs(t, err, errWaits)
	require.ErrorContains(t, err, "Model.Retries")
}

// diary is a Core that does what a test tells it. Its view is the list of records that it has replayed.
type diary struct {
	coterie.Outbox
	first    string // saved at a start with an empty disk, a record for each letter
	echoes   bool
	replayed string
}

func (d *diary) Replay(record []byte) error { d.replayed += string(record); return nil }
func (d *diary) Ready() coterie.Ready       { return d.Take() }

func (d *diary) Step(_ time.Time, from coterie.NodeID, payload []byte) error {
	if d.echoes {
		d.Send(from, payload)
	}
	return nil
}

func (d *diary) Tick(time.Time) {
	if d.replayed == "" {
		d.write(d.first)
	}
}

func (d *diary) write(letters string) {
	for _, letter := range []byte(letters) {
		d.Save([]byte{letter})
	}
}

// diaries is a model of one node that makes the given calls. It collects the views.
func diaries(first string, calls ...func(*diary)) (explore.Model[string], map[string]bool) {
	views := map[string]bool{}
	m := explore.Model[string]{
		Nodes:  toyIDs[:1],
		New:    func(coterie.NodeID, uint64) coterie.Core { return &diary{first: first} },
		View:   func(core coterie.Core, _ string, _ []any) string { return core.(*diary).replayed },
		Always: func(replayed []string) error { views[replayed[0]] = true; return nil },
	}
	for _, call := range calls {
		m.Calls = append(m.Calls, explore.Call{Node: "a", Do: func(_ time.Time, core coterie.Core) bool { call(core.(*diary)); return true }})
	}
	return m, views
}

func never(records string) func([]string) error {
	return func(replayed []string) error {
		if replayed[0] == records {
			return errUnwanted
		}
		return nil
	}
}

func TestCrashFallsWithinTheSavesOfAStart(t *testing.T) {
	m, _ := diaries("xy", func(*diary) {})
	m.Crashes, m.Always = 1, never("x")
	require.Equal(t, "0^!1.1", violated(t, m).Run)
}

func TestCrashKeepsAnyPrefixOfALongSave(t *testing.T) {
	m, views := diaries("", func(d *diary) { d.write(strings.Repeat("x", 300)) })
	m.Crashes = 1
	explore.Run(t, m)
	require.Len(t, views, 301)
}

func TestJournalReturnsAnyOfTheNewestReleasedRecords(t *testing.T) {
	m, views := diaries("", func(d *diary) { d.write("wx"); d.Keep(1) }, func(d *diary) { d.write("yz"); d.Keep(1) })
	m.Crashes = 1
	explore.Run(t, m)
	for _, records := range []string{"z", "yz", "xyz", "wxyz", "wxy"} {
		require.Contains(t, views, records)
	}
	m.Always = never("wx")
	require.ErrorIs(t, explore.Replay(m, "0. 0!0o9"), errUnwanted)
	require.ErrorContains(t, explore.Replay(m, "0. 0!0o"), "is not a step")
}

func TestScriptedCrashReplaysTheDiskOfTheScript(t *testing.T) {
	m, views := diaries("", func(d *diary) { d.write("x") }, func(d *diary) { d.write("y") })
	m.Begin = func(s *explore.Script) {
		s.Crash("a") // no field of the Core shows this crash, or the calls
		s.Call("a")
		s.Call("a")
		s.Crash("a")
	}
	explore.Run(t, m)
	require.Equal(t, map[string]bool{"": true, "xy": true}, views)

	// The receiver of a message has made no call that would tell its states apart.
	h := heralds(false, false)
	h.New = func(id coterie.NodeID, _ uint64) coterie.Core { return forgetful{&herald{id: id}} }
	h.Calls[0].Do = func(_ time.Time, core coterie.Core) bool { core.(forgetful).Send("b", nil); return true }
	h.View = func(core coterie.Core, _ bool, _ []any) bool { return core.(forgetful).decided }
	h.Begin = func(s *explore.Script) { s.Call("a"); s.Deliver(); s.Crash("b") }
	h.Sometimes = func(decided []bool) bool { return decided[1] }
	explore.Run(t, h)
}

// forgetful saves a message, and knows of it only after a restart.
type forgetful struct{ *herald }

func (f forgetful) Step(time.Time, coterie.NodeID, []byte) error { f.Save([]byte("x")); return nil }

func TestBatchHoldsAMessageAndItsRepeat(t *testing.T) {
	m := bells([]string{"ding"}, nil)
	m.Batch, m.Repeats = 2, 1
	m.View = func(core coterie.Core, before int, _ []any) int { return 10*before%100 + core.(*bell).heard }
	m.Always = func(heard []int) error {
		if heard[1] == 2 { // no Ready has come between the two rings
			return errUnwanted
		}
		return nil
	}
	require.Equal(t, "0. 1<0.1&0.1+", violated(t, m).Run)
}

func TestFinallyThatIsNeverAskedIsAnError(t *testing.T) {
	m, _ := diaries("", func(d *diary) { d.Send("b", []byte("ball")) })
	m.Nodes, m.Finally = toyIDs[:2], never("")
	m.New = func(coterie.NodeID, uint64) coterie.Core { return &diary{echoes: true} }
	_, err := explore.Check(m)
	require.ErrorContains(t, err, "Model.Finally was never asked")
}

func TestPanicOfAStartIsAViolation(t *testing.T) {
	m, _ := diaries("", func(*diary) {})
	m.New = func(coterie.NodeID, uint64) coterie.Core { panic("no such config") }
	_, err := explore.Check(m)
	require.ErrorContains(t, err, "start of a: panic: no such config")
}
