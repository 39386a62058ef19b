package consensus

import (
	"context"
	"time"

	"github.com/coterie-go/coterie"
)

// A follower's core would only send a proposer to the leader. On the way through the core, the caller would wait for this node's
// sync, and would miss the leader's next batch. So the driver gives that rejection itself, if it can foresee it:
//
//   - A Node of Raft or Paxos says in advance which commands it would reject; see replica.Facts.SetRedirects.
//   - Any other core, or a wrapper around one, may take proposals at each node. The driver can only repeat its last rejection for a short time.

// proposeOrRedirect is propose for a caller that goes on to the leader after a rejection.
func (d *driver) proposeOrRedirect(ctx context.Context, e *envelope) (Outcome, error) {
	if err := d.check(ctx, e); err != nil {
		return Outcome{}, err
	}
	if (d.cfg.builtin && d.shared.Redirects(len(e.body))) || d.redirect.Load().covers(len(e.body)) {
		if leader, leadership := d.currentLeader(); leader != "" && leader != d.id && leadership.Err() == nil {
			return Outcome{}, &coterie.NotLeaderError{Leader: leader}
		}
	}
	o, err := d.submit(ctx, e)
	if err != nil && !d.cfg.builtin && d.canForward() {
		d.noteRedirect(err, len(e.body))
	}
	return o, err
}

// redirect is a rejection by which a user's own core has sent a proposer to the leader.
type redirect struct {
	leadership context.Context
	at         time.Time
	bytes      int // the size of the command; the core might reject a longer one as too large
}

// redirectLifetime is short, because the core must still see proposals. They wake a quiet group whose leader has died.
const redirectLifetime = 100 * time.Millisecond

// covers reports whether the core would reject a command of a size in the same way. A nil redirect covers nothing.
func (r *redirect) covers(bytes int) bool {
	return r != nil && bytes <= r.bytes && r.leadership.Err() == nil && time.Since(r.at) < redirectLifetime
}

// noteRedirect keeps a rejection that names the current leader.
func (d *driver) noteRedirect(err error, bytes int) {
	// Only the bare rejection fits the next caller. A wrapped one may tell of an unknown outcome.
	rejection, ok := err.(*coterie.NotLeaderError) //nolint:errorlint // see above
	if leader, leadership := d.currentLeader(); ok && rejection.Leader == leader {
		d.redirect.Store(&redirect{leadership: leadership, at: time.Now(), bytes: bytes})
	}
}
