package conditions

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"
)

func TestRow16PlainTransport(t *testing.T) { runRow(t, transportRow, true) }

// shortMessage is the limit of a transport that takes only short messages, in bytes.
const shortMessage = 64 << 10

var transportRow = row{
	16, "Your own Transport", 0,
	"The transport has only the four methods, takes 64 KiB a payload, reorders, and queues 32 messages for a peer. It may lie below a Mux.",
	"The group survives a crash and a burst, and a late node catches up. A write that cannot travel fails alone. " +
		"Each node takes writes; on Raft and Paxos, the client follows no redirect.",
	func(a *adapter) (all []scenario) {
		for _, s := range []scenario{
			{"crash", peers, func(g *group) { g.survives(g.begin()[0], maxWait) }},
			{"each node", peers, func(g *group) { g.writeAtEachNode(slices.Contains(forwarding, a)) }},
			{"burst", peers, (*group).burst},
			{"late node", peers | state, func(g *group) { g.lateNode(12, 12<<10) }},
			{"large write", peers | values, func(g *group) {
				g.put(g.begin()[0], "large", shortMessage+1)
				time.Sleep(settle)
			}},
		} {
			all = append(all, onPlainTransport(s, false), onPlainTransport(s, true))
		}
		return all
	},
}

func onPlainTransport(s scenario, mux bool) scenario {
	return scenario{s.name + pick(mux, " on a Mux"), s.needs, func(g *group) {
		g.plain = true
		g.limit = shortMessage
		g.shared = mux
		s.run(g)
	}}
}

// forwarding lists the adapters whose followers pass writes on to the leader. None of them sets Driver.Forward.
var forwarding = []*adapter{&raftAdapter, &paxosAdapter, &kvAdapter, &mqAdapter, &sealedAdapter}

func (g *group) writeAtEachNode(forwards bool) {
	ids := g.begin()
	g.noRedirects = forwards
	for _, n := range ids {
		if err := retry(maxWait, func() error { return g.put(n, "at-"+string(n), tiny) }); err != nil {
			fail("a write at %s: %v", n, err)
		}
	}
}

// burst begins more writes at once than a queue and a payload hold. They may fail.
func (g *group) burst() {
	n := g.begin()[0]
	var all sync.WaitGroup
	for i := range shortQueue + 8 {
		all.Go(func() { g.put(n, fmt.Sprint("burst", i), 4<<10) })
	}
	all.Wait()
}
