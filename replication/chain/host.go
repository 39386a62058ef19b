package chain

import (
	"context"
	"errors"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
)

// masterTimeout is how long one call of the master may take.
const masterTimeout = 5 * time.Second

// attend asks the master for the view, and reports this node's news to it, until Close.
func (n *Node) attend() {
	if n.cfg.Detector != nil {
		defer n.cfg.Detector.Watch(n.opinion)()
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	var failing notice.Lasting // a master fails for a moment at each of its elections
	for {
		select {
		case <-n.ctx.Done():
			return
		case <-timer.C:
		case <-n.kick:
		}
		if err := n.consult(); err != nil && n.ctx.Err() == nil {
			n.cfg.Log.Debug("master", "node", n.cfg.ID, "err", err)
			if failing.Due() {
				n.cfg.Log.Warn("calls of Config.Master keep failing, so the view may not change", "node", n.cfg.ID, "err", err)
			}
		}
		timer.Reset(n.cfg.Poll)
	}
}

// opinion takes the detector's opinion of a node.
func (n *Node) opinion(id coterie.NodeID, l coterie.Liveness) {
	n.mu.Lock()
	was := n.dead[id]
	n.dead[id] = l == coterie.Dead
	n.mu.Unlock()
	if was != (l == coterie.Dead) {
		n.cfg.Log.Info("peer lost or found again", "node", n.cfg.ID, "peer", id, "now", l.String())
	}
	if l == coterie.Dead {
		signal(n.kick)
	}
}

// consult is one look at the master.
func (n *Node) consult() error {
	ctx, cancel := context.WithTimeout(n.ctx, masterTimeout)
	defer cancel()
	before := n.View()
	d, err := ReadDecision(ctx, n.cfg.Master)
	responses := err == nil
	if err := errors.Join(err, n.host.Do(n.ctx, func(_ time.Time, core *Core) { core.identity.guided = responses })); err != nil {
		return err
	}
	if before.Epoch > d.View.Epoch && n.warnings.Due("ahead") {
		n.cfg.Log.Warn("this node is in a view that its master has not decided: "+foreignViewRemedy,
			"node", n.cfg.ID, "view", before.String(), "master", d.View.String())
	}
	if d.View.Epoch > n.View().Epoch {
		if err := n.Configure(ctx, d.View); err != nil {
			if errors.Is(err, ErrView) && n.warnings.Due("refused") {
				n.cfg.Log.Warn("this node rejects the view of its master; the head of a new chain needs Config.View at its first start: "+
					"if that was missing, start it with Config.View and an empty directory", "node", n.cfg.ID, "err", err)
			}
			return err
		}
	}
	if err := n.host.Do(ctx, n.survey); err != nil {
		return err
	}
	var rejected error
	for _, c := range n.nextRequests(d) {
		next, err := command(ctx, n.cfg.Master, c)
		if rejected = errors.Join(rejected, err); next.View.Epoch != d.View.Epoch {
			break
		}
	}
	return rejected
}

// survey takes the core's findings, on the host's goroutine.
func (n *Node) survey(now time.Time, core *Core) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.found = core.findings(now)
}

func (n *Node) nextRequests(d Decision) []decree {
	n.mu.Lock()
	requests, s := n.attendant.nextRequests(d), n.standing(d)
	uptime := n.found.uptime
	n.mu.Unlock()
	if s == unwitnessed || uptime >= time.Second { // a wait is worth a line once the handshakes of live nodes have come
		n.logStanding(s, d.View, uptime)
	}
	return requests
}
