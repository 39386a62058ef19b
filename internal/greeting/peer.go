package greeting

import (
	"time"

	"github.com/coterie-go/coterie"
)

// peer is the state of one peer. A folder that may have lost data never becomes the known one by a comparison alone.
type peer struct {
	id      coterie.NodeID
	said    Greeting
	heard   uint64 // checksum of said; 0 if it has not greeted
	refused error  // why it does not fit to this node
	known   Folder // the last folder that was not taken for a loss
	disk    Disk   // the comparison of the folder in said with known
	ours    Disk   // the peer's judgement of this node's folder

	withheld bool          // it is not told disk yet, see Peers.replaceFolder
	adopt    bool          // its folder is to be known from the next greeting on
	renewing bool          // Renew has asked it again
	doubted  bool          // an earlier incarnation has greeted since said, and this node's greeting is newer than that
	answered bool          // it has the newest greeting of this node
	owed     bool          // it gets a greeting in this batch
	due      time.Time     // the time of the next greeting, unless it answers
	wait     time.Duration // the pause after that greeting
}

// compareFolder compares the peer's folder with the known folder. It reports whether the peer's folder becomes the known one.
func (q *peer) compareFolder(lone bool) (learned bool) {
	q.disk = q.known.compare(&q.said.Folder)
	// Suppose that an older copy restarts eight times.
	// Folder.compare would take it for the known disk, and it would vote without acknowledged writes.
	if q.disk == OlderDisk {
		q.known.Starts = max(q.known.Starts, q.said.Starts) // or its restarts would make it seem new, see remembered
	}
	// A lone peer may acknowledge writes although it is refused. Without its folder, this node would not notice their loss.
	if q.disk == FirstDisk && q.refused != nil && !lone {
		return false // the peer has never counted, so it may return with the right settings and an empty folder
	}
	unchanged := q.known.Incarnation() == q.said.Incarnation() && q.known.Group == q.said.Group
	// If a wiped folder became the known one, its next greeting would pass. The peer would vote without its former promises.
	if q.said.Disk == 0 || q.disk.Lost() || unchanged {
		return false
	}
	q.known = q.said.Folder
	return true
}

func (q *peer) remember(known Folder) { q.known = known }

// acceptFolder makes the present folder the known one.
func (q *peer) acceptFolder() {
	q.known = q.said.Folder
	q.disk = SameDisk
}

// beginVerdict completes the comparison for a Gate, which also notices the loss of a folder's identity.
func (q *peer) beginVerdict() {
	q.withheld = false
	// A wiped peer greets with a Passing folder. As UnknownDisk it would be Open, and vote without its former promises.
	if q.said.Disk == 0 && q.known.Disk != 0 {
		q.disk = OtherDisk // an empty folder, or a copy from before the folder got its identity
	}
}

// fromPresentStart reports whether a folder is of the same start as the newest greeting.
// A wiped disk that passed for the same start could have its greeting dropped, and go on voting; see Peers.late.
func (q *peer) fromPresentStart(f *Folder) bool {
	return f.Incarnation() == q.said.Incarnation() && f.Starts == q.said.Starts
}

// fromEarlierStart reports whether a folder is of another start than the newest greeting, and this node has met a later start.
// If such a greeting replaced the newest one, it could end the verdict on a lost disk, which would vote again; see Peers.late.
func (q *peer) fromEarlierStart(f *Folder) bool {
	if q.fromPresentStart(f) {
		return false
	}
	if f.Incarnation() == q.said.Incarnation() && f.Starts < q.said.Starts {
		return true
	}
	return f.precedes(&q.said.Folder) || f.precedes(&q.known)
}

// askAgain greets the peer in this batch, and then until it answers.
func (q *peer) askAgain(retry time.Duration) {
	q.answered = false
	q.owed = true
	q.wait = retry
}

func (q *peer) greetingDue(now time.Time) bool { return q.owed || (!q.answered && !now.Before(q.due)) }

// nextLetter returns the greeting to send now, and schedules its repetition.
func (q *peer) nextLetter(self *Greeting, now time.Time, maxWait time.Duration) letter {
	l := letter{Greeting: *self, heard: q.heard, disk: q.disk, ask: !q.answered}
	if q.withheld {
		l.disk = UnknownDisk
	}
	// The letter has the verdict already. If the folder were accepted sooner, the peer would never hear of its loss, and would vote.
	if q.adopt {
		q.acceptFolder()
		q.adopt = false
	}
	q.owed = false
	q.due = now.Add(q.wait)
	q.wait = min(2*q.wait, maxWait)
	return l
}

func (q *peer) forgetGreeting() { *q = peer{id: q.id, known: q.known} }
