package conditions

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// These cases belong to rows 4 and 7. They stand outside the table, because they need the elections and leases of Raft and Paxos.

func TestWipeDuringAnElection(t *testing.T) { playElection(t, (*group).wipeDuringElection) }

func TestLeaseOutlivesAShorterTimeout(t *testing.T) {
	for _, restarts := range []int{1, 2} {
		t.Run(fmt.Sprint("restarts=", restarts), func(t *testing.T) {
			playElection(t, func(g *group) { g.shortenTimeout(g.beginWithLongLease(), restarts) })
		})
	}
}

func TestLeaseBindsAFollowerWithoutLeaseReads(t *testing.T) {
	playElection(t, func(g *group) {
		ids := g.beginWithLongLease()
		g.leaseReads = false
		g.shortenTimeout(ids, 2)
	})
}

func TestShorterTimeoutAppliesOnceTheLeaderKnowsIt(t *testing.T) {
	playElection(t, func(g *group) {
		g.electionTimeout = 10 * maxWait
		g.start(g.ids...)
		time.Sleep(10 * g.electionTimeout)
		g.progress(maxWait, "before", g.ids...)
		g.begun.Store(true)
		g.electionTimeout = 0
		ids := g.roles()
		for range 2 { // the first start still rejects other candidates
			for _, follower := range ids[1:] {
				g.restart(follower)
			}
			time.Sleep(2 * maxWait) // a heartbeat comes once in maxWait
		}
		g.survives(ids[0], maxWait)
	})
}

func TestLongerPromiseLastsWithoutALeaderAndIsLogged(t *testing.T) {
	playElection(t, func(g *group) {
		g.beginWithLongLease()
		g.leaseReads = false
		g.electionTimeout = 0
		for range 2 {
			g.kill(g.ids...)
			g.start(g.ids...)
			time.Sleep(longTimeout / 2)
		}
		var log string
		g.locked(func() { log = fmt.Sprint(g.lines) })
		if leader := g.process(g.ids[0]).node.leader(); leader != "" || !strings.Contains(log, "longer Config.ElectionTimeout") {
			fail("the leader is %q, or no node says why it waits", leader)
		}
		g.progress(longTimeout+maxWait, "after", g.ids...)
	})
}

// playElection runs a scenario for Raft and Paxos, on slow links and disks.
func playElection(t *testing.T, run func(*group)) {
	for _, a := range []*adapter{&raftAdapter, &paxosAdapter} {
		t.Run(a.shortName(), func(t *testing.T) {
			require.Empty(t, play(t, a, scenario{run: func(g *group) {
				g.slow()
				run(g)
			}}, far))
		})
	}
}

// record returns the payloads that a node sends on a link while f runs, also if the link is cut.
func (g *group) record(l link, f func()) (payloads [][]byte) {
	g.change(func() { g.recorded = map[link][][]byte{} })
	f()
	g.change(func() {
		payloads = g.recorded[l]
		g.recorded = nil
	})
	return payloads
}

// deliverLate passes recorded payloads to their receiver, also if the link is cut.
func (g *group) deliverLate(l link, payloads [][]byte) {
	for _, payload := range payloads {
		g.process(l.to).socket.lanes[0].take(packet{from: l.from, payload: payload})
	}
}

// wipeDuringElection delays the response to a pre-vote. Meanwhile its sender and the victim elect a leader and acknowledge writes,
// and the victim is wiped. The late response and the empty disk must not elect the candidate, which lacks those writes.
func (g *group) wipeDuringElection() {
	ids := g.begin()
	victim, candidate, voter := ids[0], ids[1], ids[2]
	g.isolate(victim)
	g.drop(voter, candidate)
	responses := g.record(link{voter, candidate}, func() { time.Sleep(2 * settle) })

	g.heal()
	g.isolate(candidate)
	if err := g.revise(maxWait, voter); err != nil {
		fail("the majority takes no write: %v", err)
	}
	g.kill(victim)
	delete(g.directories, victim)
	g.heal()
	g.isolate(voter)
	g.start(victim)
	time.Sleep(settle)

	g.deliverLate(link{voter, candidate}, responses)
	for end := time.Now().Add(attempt); time.Now().Before(end); time.Sleep(g.delay) {
		if g.process(candidate).node.leader() == candidate {
			fail("%s leads without the acknowledged writes", candidate)
		}
	}
	g.heal()
}

const longTimeout = 20 * time.Second

// beginWithLongLease is begin for a group whose lease lasts longer than two restarts and an election.
func (g *group) beginWithLongLease() []id {
	g.leaseReads = true
	g.electionTimeout = longTimeout
	g.start(g.ids...)
	g.progress(10*longTimeout, "leased", g.ids...)
	time.Sleep(longTimeout)
	g.begun.Store(true)
	return g.roles()
}

// shortenTimeout restarts the followers with the default timeout, and the leader hears nothing of that.
// They must acknowledge no write while the leader answers reads by its lease.
func (g *group) shortenTimeout(ids []id, restarts int) {
	leader, bound, free := ids[0], ids[1], ids[2]
	g.electionTimeout = 0
	g.isolate(free)
	g.restart(free)
	time.Sleep(2 * longTimeout) // from now on the lease rests on one follower

	g.heal()
	g.isolate(leader)
	for range restarts {
		g.restart(bound)
		time.Sleep(time.Second)
	}
	key := "leased-" + string(bound)
	if err := g.shows(leader, key); err != nil {
		fail("the leader has no lease, so the scenario shows nothing: %v", err)
	}
	g.progress(longTimeout+maxWait, "leased", bound)
	g.shows(leader, key) // the read may fail, but must not be stale
	g.heal()
}
