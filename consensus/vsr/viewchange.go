package vsr

import (
	"github.com/coterie-go/coterie/consensus/internal/part"
	"github.com/coterie-go/coterie/consensus/internal/primary"
)

const (
	startViewChange = primary.FirstOwn + iota
	doViewChange
)

// viewChange is §4.2 of the paper. Normal operation (§4.1) and state transfer (§5.2) are in package internal/primary.
type viewChange struct {
	replica *primary.Replica
	view    uint64   // the view that this incarnation is changing to; a restarted primary thus never leads its old view
	started part.Set // these replicas have sent StartViewChange or DoViewChange
}

func (v *viewChange) KindName(kind primary.Kind) string {
	return map[primary.Kind]string{startViewChange: "StartViewChange", doViewChange: "DoViewChange"}[kind]
}

func (v *viewChange) inProgress() bool {
	return v.view == v.replica.View() && v.view > v.replica.Normal()
}

func (v *viewChange) hasMajority() bool { return v.started.Len() >= v.replica.Roster.Majority() }

func (v *viewChange) nextPrimary() int { return int((v.view - 1) % uint64(len(v.replica.Roster.IDs))) }

// Tick leaves a view change only if a majority had joined it. So an isolated replica does not count up views.
func (v *viewChange) Tick(expired bool) {
	switch view := v.replica.View(); {
	case view == 0, expired && (!v.inProgress() || v.hasMajority()):
		v.begin(view + 1)
	case v.inProgress():
		v.sendStartViewChange()
		v.sendDoViewChange()
	}
}

func (v *viewChange) begin(view uint64) {
	v.replica.Enter(view)
	v.view, v.started = view, 0
	v.sendStartViewChange()
}

func (v *viewChange) sendStartViewChange() {
	v.replica.Roster.Broadcast(v.replica.Report(startViewChange), 0)
}

func (v *viewChange) sendDoViewChange() {
	if v.hasMajority() {
		v.replica.Roster.Send(v.nextPrimary(), v.replica.Report(doViewChange))
	}
}

func (v *viewChange) Step(from int, m primary.Message) {
	if m.View > v.replica.View() {
		v.begin(m.View)
	}
	if m.View != v.view || !v.inProgress() {
		return
	}
	if !v.hasMajority() {
		v.started = v.started.With(from)
		v.sendDoViewChange()
	}
	if m.Kind == doViewChange && v.nextPrimary() == v.replica.Roster.Self {
		v.replica.Collect(from, m)
	}
}
