package conditions

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/coterie-go/coterie"
)

func TestRow07OtherSettings(t *testing.T) { runRow(t, settingsRow, true) }
func TestRow19FirstWrite(t *testing.T)    { runRow(t, firstRow, true) }

var settingsRow = row{
	7, "Unequal settings", 0,
	"One node of a working group restarts with another setting or limit, or all nodes do.",
	"A changed node works, or reports the difference. With the previous setting it works again.",
	func(a *adapter) (all []scenario) {
		for _, name := range a.settings {
			all = append(all, scenario{"one " + name, peers, func(g *group) { g.oneDiffers(name) }})
			if name != alone { // nodes that all are alone are no group
				all = append(all, scenario{"all " + name, journal, func(g *group) { g.allChange(name) }})
			}
		}
		return all
	},
}

// A store with the setting "MaxBytes" takes fewer than six values of this size.
const (
	smallStore = 16 << 10
	storeValue = 3 << 10
)

// oneDiffers restarts a follower with another setting. The follower then works with the others, alone, and without the leader.
func (g *group) oneDiffers(setting string) {
	ids := g.begin()
	leader, odd := ids[0], ids[1]
	g.kill(odd)
	g.setting = setting
	g.mayReject(odd, otherSetting(setting))
	g.setting = ""
	time.Sleep(settle)
	for i := range 8 {
		if g.put(leader, fmt.Sprint("large", i), storeValue) != nil {
			break
		}
	}
	g.isolate(odd)
	time.Sleep(settle)
	g.put(odd, "alone", tiny)
	g.inspect(without(ids, odd)...)
	g.heal()
	time.Sleep(settle)
	if g.excuse(odd, otherSetting(setting)) && setting == "MaxBytes" {
		fail("%s rejects a limit that travels in the log", odd)
	}
	g.progress(maxWait, "beside", without(ids, odd)...)
	if g.has&machine != 0 { // only a new leader shows the state of a node that passes its reads on
		g.kill(leader)
		time.Sleep(10 * time.Second)
		g.inspect(g.up()...)
		g.start(leader)
	}
	time.Sleep(settle)
	g.restart(odd)
}

func (g *group) allChange(setting string) {
	g.begin()
	g.load(8, storeValue, numbered("large"))
	time.Sleep(settle)
	g.kill(g.ids...)
	g.setting = setting
	for _, n := range g.ids {
		g.mayReject(n, otherSetting(setting))
	}
	if setting == "MaxBytes" { // the store is over its new limit
		g.intact(g.ids...)
	} else {
		for _, n := range g.ids {
			g.excuse(n, otherSetting(setting))
		}
	}
	g.setting = ""
	g.restart(g.ids...)
}

var firstRow = row{
	19, "The first write", 0,
	"A new group gets writes at once. A member is absent, or the nodes have unequal settings or limits.",
	"The nodes reach one state, or reject the writes. The group works once all members run with equal settings.",
	func(a *adapter) []scenario {
		all := []scenario{bootstrap{absent: true}.scenario("absent")}
		for _, name := range without(a.settings, alone) { // a new node that is alone is another group
			all = append(all,
				bootstrap{setting: name}.scenario("one "+name),
				bootstrap{setting: name, half: true, restart: true}.scenario("half "+name),
				bootstrap{setting: name, absent: true}.scenario("absent "+name),
			)
		}
		return all
	},
}

// bootstrap describes the first start of a group.
type bootstrap struct {
	setting string // of the last node
	half    bool   // two nodes have the setting
	restart bool   // the first node has run alone before
	absent  bool   // the last node starts after the first writes
}

func (f bootstrap) scenario(name string) scenario { return scenario{name, peers, f.run} }

func (f bootstrap) run(g *group) {
	odd := g.ids[len(g.ids)-1-pick(f.half, 1):]
	if f.restart {
		g.start(g.ids[0])
		time.Sleep(time.Second)
		g.kill(g.ids[0])
	}
	g.start(without(g.ids, odd...)...)
	g.begun.Store(true)
	write := func(key string) {
		each(g.up(), func(n id) error {
			// The write must arrive in the first moment in which the node takes it.
			for end := time.Now().Add(attempt); time.Now().Before(end); time.Sleep(g.delay) {
				if !errors.Is(g.put(n, key+string(n), smallStore+1), coterie.ErrNotLeader) {
					break
				}
			}
			return nil
		})
	}
	if f.absent {
		write("early-")
	}
	g.setting = f.setting
	g.start(odd...)
	write("first-")
	time.Sleep(settle)
	g.inspect(g.ids...)
	g.compareCopies()
	if f.setting == "" {
		return
	}
	g.correct(odd)
}

// compareCopies demands equal copies of the nodes that take a further write. The restarts that follow would hide a difference.
func (g *group) compareCopies() {
	if g.process(g.ids[0]).node.holds == nil {
		return
	}
	g.offer("marker")
	time.Sleep(settle)
	synctest.Wait()
	marked := slices.DeleteFunc(g.up(), func(n id) bool {
		return !slices.ContainsFunc(g.ids, func(writer id) bool { return g.process(n).node.holds("marker-"+string(writer)) != "" })
	})
	for _, key := range g.history.keys() {
		for _, n := range marked {
			if first, own := g.process(marked[0]).node.holds(key), g.process(n).node.holds(key); own != first {
				fail("%q is %q in the copy of %s, and %q in the copy of %s", key, first, marked[0], own, n)
			}
		}
	}
}

// correct gives all nodes of a new group the setting of the nodes that work, or else of the majority. A node that rejects the
// change has never worked with those nodes, so it starts again with an empty directory.
func (g *group) correct(odd []id) {
	setting, minority := g.setting, without(g.ids, odd...)
	oddLoses := len(odd) <= len(minority)
	if works := g.history.acknowledgedAt(odd); works != g.history.acknowledgedAt(minority) {
		oddLoses = !works
	}
	if oddLoses {
		g.setting, minority = "", odd
	}
	g.kill(minority...)
	for _, n := range minority {
		g.mayReject(n, otherSetting(setting))
	}
	time.Sleep(settle)
	for _, n := range minority {
		if otherSetting(setting)(g.stopped(n)) {
			g.kill(n)
			delete(g.directories, n)
			g.start(n)
		}
	}
	if setting == "MaxBytes" { // the store may be over the smaller limit
		g.intact(g.ids...)
		g.setting = ""
		g.restart(g.ids...)
	}
}
