package fleet

import (
	"errors"
	"maps"
	"slices"

	"github.com/coterie-go/coterie/internal/deadline"
)

// A Store must not outlive its home's right to the key. A new home writes only when the term of the old home has ended,
// and loads earlier only when the old home has no job left. So the old home cancels a Store when the key moves, and when
// its own term ends. A Store may take long to stop. Until it returns, the old home asks all nodes to hold that one key.

var errMoved = errors.New("the key moved to another home during the write")

// Job is an event: the driver must load a key or store a value, and then call [Core.Finish].
type Job struct {
	Key   string
	Store bool
	Value []byte // to store
}

// JobCancelled is an event: the driver must stop the [Job] of a key, and call [Core.Finish] when the job has stopped. The
// job may have ended already. The event needs CoreConfig.Cancels.
type JobCancelled struct {
	Key string
}

func (c *Core) cancel(l *line) {
	if j := l.job; !j.finished && !j.cancelled {
		j.cancelled = true
		if c.cfg.Cancels {
			c.out.Emit(JobCancelled{Key: l.key})
		}
	}
}

// dropSilentReaders releases the readers that no longer repeat their requests, and cancels the loads without readers.
// A reader that was only cut off asks again.
func (c *Core) dropSilentReaders() {
	for _, key := range slices.Sorted(maps.Keys(c.lines)) {
		l := c.lines[key]
		l.readers = slices.DeleteFunc(l.readers, func(r *request) bool {
			silent := c.now.Sub(r.heard) > c.cfg.timeout()
			if silent {
				c.waiting.release(r)
			}
			return silent
		})
		if j := l.job; j != nil && !j.stores && !j.renewal && len(l.readers) == 0 {
			c.cancel(l)
		}
	}
}

// guardStore cancels a Store at the end of the term, and has the other nodes hold the key of a cancelled Store.
func (c *Core) guardStore(l *line) {
	switch j := l.job; {
	case j == nil || !j.stores || j.finished || c.timed():
	case j.cancelled:
		if !c.now.Before(j.holdAt) {
			j.holdAt = c.now.Add(c.cfg.retry())
			c.announce(message{kind: kindRecall, status: statusHold, key: l.key})
		}
	case deadline.Passed(c.now, c.termEnd.Add(-minLease)): // a Tick may come so much too late
		c.cancel(l)
	default:
		c.wakeBy(c.termEnd.Add(-minLease))
	}
}

// abandon ends the work on a key that has moved. The readers find the new home by themselves.
func (c *Core) abandon(l *line) {
	for _, r := range l.readers {
		c.waiting.release(r)
	}
	for _, w := range l.writes {
		c.answerWrite(w, message{status: statusMoved})
	}
	j := l.job
	*l = line{key: l.key}
	if j != nil && j.write != nil {
		c.answerWrite(j.write, replyOf(errMoved))
	}
	if j == nil || j.finished {
		return
	}
	if !j.orphan {
		c.rights.orphans++
	}
	l.job = &job{orphan: true, stores: j.stores, cancelled: j.cancelled, holdAt: c.now.Add(c.cfg.retry())}
	c.cancel(l)
}
