package greeting

import (
	"time"

	"github.com/coterie-go/coterie"
)

// peer is the state of one peer. A directory that may have lost data never becomes the known one by a comparison alone.
type peer struct {
	id       coterie.NodeID
	said     Handshake
	heard    uint64    // checksum of said; 0 if it has not sent a handshake
	rejected error     // why it does not fit to this node
	known    Directory // the last directory that was not taken for a loss
	disk     Disk      // the comparison of the directory in said with known
	ours     Disk      // the peer's judgement of this node's directory

	withheld bool          // it is not told disk yet, see Peers.replaceDirectory
	adopt    bool          // its directory is to be known from the next handshake on
	renewing bool          // Renew has asked it again
	doubted  bool          // an earlier incarnation has sent a handshake since said, and this node's handshake is newer than that
	answered bool          // it has the newest handshake of this node
	owed     bool          // it gets a handshake in this batch
	due      time.Time     // the time of the next handshake, unless it answers
	wait     time.Duration // the pause after that handshake
}

// compareDirectory compares the peer's directory with the known directory. It reports whether the peer's directory becomes the known one.
func (q *peer) compareDirectory(lone bool) (learned bool) {
	q.disk = q.known.compare(&q.said.Directory)
	// Suppose that an older copy restarts eight times.
	// Directory.compare would take it for the known disk, and it would vote without acknowledged writes.
	if q.disk == OlderDisk {
		q.known.Starts = max(q.known.Starts, q.said.Starts) // or its restarts would make it seem new, see remembered
	}
	// A lone peer may acknowledge writes although it is rejected. Without its directory, this node would not notice their loss.
	if q.disk == FirstDisk && q.rejected != nil && !lone {
		return false // the peer has never counted, so it may return with the right settings and an empty directory
	}
	unchanged := q.known.Incarnation() == q.said.Incarnation() && q.known.Group == q.said.Group
	// If a wiped directory became the known one, its next handshake would pass. The peer would vote without its previous promises.
	if q.said.Disk == 0 || q.disk.Lost() || unchanged {
		return false
	}
	q.known = q.said.Directory
	return true
}

func (q *peer) remember(known Directory) { q.known = known }

// acceptDirectory makes the current directory the known one.
func (q *peer) acceptDirectory() {
	q.known = q.said.Directory
	q.disk = SameDisk
}

// beginVerdict completes the comparison for a Gate, which also notices the loss of a directory's identity.
func (q *peer) beginVerdict() {
	q.withheld = false
	// A wiped peer sends a handshake with a Passing directory. As UnknownDisk it would be Open, and vote without its previous promises.
	if q.said.Disk == 0 && q.known.Disk != 0 {
		q.disk = OtherDisk // an empty directory, or a copy from before the directory got its identity
	}
}

// fromPresentStart reports whether a directory is of the same start as the newest handshake.
// A wiped disk that passed for the same start could have its handshake dropped, and go on voting; see Peers.late.
func (q *peer) fromPresentStart(f *Directory) bool {
	return f.Incarnation() == q.said.Incarnation() && f.Starts == q.said.Starts
}

// fromEarlierStart reports whether a directory is of another start than the newest handshake, and this node has met a later start.
// If such a handshake replaced the newest one, it could end the verdict on a lost disk, which would vote again; see Peers.late.
func (q *peer) fromEarlierStart(f *Directory) bool {
	if q.fromPresentStart(f) {
		return false
	}
	if f.Incarnation() == q.said.Incarnation() && f.Starts < q.said.Starts {
		return true
	}
	return f.precedes(&q.said.Directory) || f.precedes(&q.known)
}

// askAgain sends a handshake to the peer in this batch, and then until it answers.
func (q *peer) askAgain(retry time.Duration) {
	q.answered = false
	q.owed = true
	q.wait = retry
}

func (q *peer) handshakeDue(now time.Time) bool { return q.owed || (!q.answered && !now.Before(q.due)) }

// nextLetter returns the handshake to send now, and schedules its repetition.
func (q *peer) nextLetter(self *Handshake, now time.Time, maxWait time.Duration) letter {
	l := letter{Handshake: *self, heard: q.heard, disk: q.disk, ask: !q.answered}
	if q.withheld {
		l.disk = UnknownDisk
	}
	// The letter has the verdict already. If the directory were accepted sooner, the peer would never hear of its loss, and would vote.
	if q.adopt {
		q.acceptDirectory()
		q.adopt = false
	}
	q.owed = false
	q.due = now.Add(q.wait)
	q.wait = min(2*q.wait, maxWait)
	return l
}

func (q *peer) forgetHandshake() { *q = peer{id: q.id, known: q.known} }
