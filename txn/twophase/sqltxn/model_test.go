package sqltxn_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// This file models one transaction with Config.Table: its home, and one prepared branch. The model shares no code with the package.
// No step has to happen, so each actor can pause or die anywhere. A statement that was sent can execute at any later time.

type rule string

const (
	rowFirst       rule = "insert the row before PREPARE"    // tableDecider.open
	probeFirst     rule = "probe before reading the row"     // table.lookUp
	syncAfterRow   rule = "sync after seeing the row"        // table.lookUp
	epochTest      rule = "distrust a missing row if old"    // tableDecider.commit
	syncAfterEpoch rule = "sync after seeing that it is old" // table.oldCommits
	listAfterRows  rule = "list after reading the rows"      // Coordinator.finished
	syncAfterList  rule = "sync after the list"              // database.listDurably
)

type status byte

const (
	open status = iota
	prepared
	committed
	aborted
)

// data is the content of a server. Only the home has a row, which is old once keptEpochs have passed.
type data struct {
	status       status
	old, deleted bool
}

func (d data) showsRow() bool { return d.status == committed && !d.deleted }

// server shows each change before it is durable. Its log keeps the order of the changes.
type server struct {
	data
	disk data
}

func (s *server) sync() { s.disk = s.data }

func (s *server) crash() {
	if s.disk.status == open {
		s.disk.status = aborted
	}
	s.data = s.disk
}

// progress is the last step of a sequence on one connection.
type progress byte

const (
	idle progress = iota
	begun
	probed
	sawRow
	sawNoRow
	done
)

// disconnect ends a sequence, but keeps a complete result.
func (p *progress) disconnect() {
	if *p != done {
		*p = idle
	}
}

type state struct {
	home, branch server

	inserted, prepareSent, commitSent bool
	reported                          status // the result of Run; ErrUnknownOutcome leaves it open

	ownerLookup, recoveryLookup progress
	cleanupRead, cleanupList    progress
	// A conclusion stays forever, so one recovery stands for many instances that act on stale reads.
	sawBranch, mayCommit, mayRollBack bool
}

func (s state) violation() string {
	contradict := func(a, b status) bool { return min(a, b) == committed && max(a, b) == aborted }
	switch {
	case contradict(s.home.status, s.branch.status):
		return "split"
	case contradict(s.home.status, s.reported):
		return "wrong result"
	}
	return ""
}

// model lists the steps from its state.
type model struct {
	state
	without rule
	visit   func(step string, next state)
}

func (m *model) step(name string, enabled bool, change func()) {
	if enabled {
		before := m.state
		change()
		m.visit(name, m.state)
		m.state = before
	}
}

func (m *model) syncFor(r rule, s *server) {
	if m.without != r {
		s.sync()
	}
}

func (m *model) servers() {
	home, branch := &m.home, &m.branch
	// MySQL and MariaDB prepare inside a one-phase commit. After a crash, the sweep completes that commit.
	m.step("home begins COMMIT", m.commitSent && home.status == open, func() { home.status = prepared })
	m.step("home commits", home.status == prepared, func() { home.status = committed })
	m.step("home loses the owner", home.status == open, func() { home.status = aborted })
	m.step("epochs pass", true, func() { home.old = true })
	m.step("home syncs", true, home.sync)
	m.step("home crashes", true, func() {
		home.crash()
		m.ownerLookup.disconnect()
		m.recoveryLookup.disconnect()
		m.cleanupRead.disconnect()
	})
	m.step("branch prepares", m.prepareSent && branch.status == open, func() { branch.status = prepared })
	m.step("branch commits", m.mayCommit && branch.status == prepared, func() { branch.status = committed })
	m.step("branch rolls back", m.mayRollBack && branch.status == prepared, func() { branch.status = aborted })
	m.step("branch loses the owner", branch.status == open, func() { branch.status = aborted })
	m.step("branch syncs", true, branch.sync)
	m.step("branch crashes", true, func() {
		branch.crash()
		m.cleanupList.disconnect()
	})
}

func (m *model) conclude(outcome status) {
	m.mayCommit = m.mayCommit || outcome == committed
	m.mayRollBack = m.mayRollBack || outcome == aborted
}

func (m *model) owner() {
	if m.reported != open {
		return
	}
	report := func(outcome status) {
		m.reported = outcome
		m.ownerLookup = idle
		m.conclude(outcome)
	}
	m.step("owner inserts the row", m.home.status == open, func() { m.inserted = true })
	m.step("owner sends PREPARE", m.inserted || m.without == rowFirst, func() { m.prepareSent = true })
	m.step("owner gives up", !m.commitSent, func() { report(aborted) })
	m.step("owner sends COMMIT", m.inserted && m.branch.disk.status == prepared, func() { m.commitSent = true })
	m.step("owner gets the response", m.home.disk.status == committed, func() { report(committed) })
	if m.commitSent { // the response may be lost
		m.lookUp("owner", &m.ownerLookup, func(outcome status) {
			if outcome == committed || !m.home.old || m.without == epochTest {
				report(outcome)
			}
		})
	}
}

func (m *model) lookUp(actor string, p *progress, found func(status)) {
	locked := m.inserted && m.home.status <= prepared
	m.step(actor+" probes", !locked || m.without == probeFirst, func() { *p = probed })
	m.step(actor+" sees the row", *p == probed && m.home.showsRow(), func() { *p = sawRow })
	m.step(actor+" sees no row", *p == probed && !m.home.showsRow(), func() { *p = sawNoRow })
	m.step(actor+" finds an abort", *p == sawNoRow, func() { found(aborted) })
	m.step(actor+" finds a commit", *p == sawRow, func() {
		m.syncFor(syncAfterRow, &m.home)
		found(committed)
	})
}

func (m *model) recovery() {
	m.step("recovery lists the branch", m.branch.status == prepared, func() { m.sawBranch = true })
	if m.sawBranch {
		m.lookUp("recovery", &m.recoveryLookup, m.conclude)
	}
}

func (m *model) cleanup() {
	read, list := &m.cleanupRead, &m.cleanupList
	m.step("cleanup reads the epoch", *read == idle && m.home.old, func() { *read = begun })
	m.step("cleanup sees the row", *read == begun && m.home.showsRow(), func() { *read = sawRow })
	m.step("cleanup ends its read", *read == sawRow, func() {
		m.syncFor(syncAfterEpoch, &m.home)
		*read = done
	})
	mayList := *list == idle && (*read == done || m.without == listAfterRows)
	m.step("cleanup lists no branch", mayList && m.branch.status != prepared, func() { *list = begun })
	m.step("cleanup ends its list", *list == begun, func() {
		m.syncFor(syncAfterList, &m.branch)
		*list = done
	})
	m.step("cleanup deletes the row", *read == done && *list == done && m.home.showsRow(), func() { m.home.deleted = true })
}

// search visits the states breadth first, up to the first violation. It returns them, and the steps to the last state.
func search(without rule) (states []state, steps string) {
	states = []state{{}}
	paths := map[state][]string{{}: nil}
	for i := 0; i < len(states); i++ {
		current := states[i]
		if current.violation() != "" {
			states = states[:i+1]
			break
		}
		m := model{current, without, func(step string, next state) {
			if _, seen := paths[next]; !seen {
				paths[next] = append(slices.Clip(paths[current]), step)
				states = append(states, next)
			}
		}}
		m.servers()
		m.owner()
		m.recovery()
		m.cleanup()
	}
	return states, strings.Join(paths[states[len(states)-1]], ", ")
}

func TestModelIsAtomicAndNeedsEachRule(t *testing.T) {
	states, steps := search("")
	require.Empty(t, states[len(states)-1].violation(), steps)
	require.True(t, slices.ContainsFunc(states, func(s state) bool { return s.home.deleted }), "the cleanup never deletes")
	t.Log(len(states), "states")

	for _, r := range []rule{rowFirst, probeFirst, syncAfterRow, epochTest, syncAfterEpoch, listAfterRows, syncAfterList} {
		states, steps := search(r)
		violation := states[len(states)-1].violation()
		require.NotEmpty(t, violation, "the model does not need the rule %q", r)
		t.Logf("%s without %q: %s", violation, r, steps)
	}
}
