package replica

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"sync/atomic"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/wire"
)

// Replicas that trust each other compare their states by two entries of the log:
//  1. At [DigestRequest] each replica freezes its state, and hashes it in the background.
//  2. The proposer of the request then proposes its own digest, and each replica compares that digest with its own.
//
// Both entries begin with digestMark, which is longer than the internal entries of primarybackup.
// The second goes on with: index of the request | name of the proposer | digest.
const (
	digestMark = "\xffdigest 01"
	// DigestRequest is the first entry of a comparison.
	DigestRequest = digestMark
)

// comparison is the state of the newest request. An older request is given up.
type comparison struct {
	index       uint64
	peer        coterie.NodeID     // the proposer
	own, theirs []byte             // nil until they are known
	err         error              // why there is no own digest
	tell        func(entry []byte) // see OnDigest; nil at other replicas
	givenUp     atomic.Bool
	done        chan struct{} // closed when own or err is set
}

// awaits reports whether the proposer's digest for an index belongs to this comparison, which may be nil.
//
// Suppose that the log has requests at 5 and 8, and then the digest for 5. A replica that compared it with its own digest for 8
// would report a divergence of equal replicas.
func (c *comparison) awaits(index uint64) bool {
	return c != nil && c.index == index && c.theirs == nil
}

func (c *comparison) setTheirs(peer coterie.NodeID, digest []byte) {
	c.peer = peer
	c.theirs = bytes.Clone(digest)
}

// setOwn ends the hashing. The digest is ignored after an error.
func (c *comparison) setOwn(digest []byte, err error) {
	c.err = err
	// The digest of a partial state would differ from the peer's, and confirm could stop a healthy replica.
	if err == nil {
		c.own = digest
	}
	close(c.done)
}

func (c *comparison) giveUp() { c.givenUp.Store(true) }

// Compare takes an entry that is not a command of the application, and reports whether it belongs to a comparison. Call it
// within Machine.Advance.
func (a *Applier) Compare(entry []byte) (ours bool) { return a.CompareAt(a.cfg.Machine.Index+1, entry) }

// CompareAt is Compare for a protocol without a log. The number at takes the place of the index. It must name the entry on all
// replicas, and all replicas must have applied the same commands before the entry.
func (a *Applier) CompareAt(at uint64, entry []byte) (ours bool) {
	rest, ours := bytes.CutPrefix(entry, []byte(digestMark))
	if !ours {
		return false
	}
	if len(rest) == 0 {
		a.beginDigest(at)
		return true
	}
	r := wire.NewReader(rest)
	index := r.Uvarint()
	peer := coterie.NodeID(r.String())
	digest := r.Fixed(sha256.Size)
	if c := a.comparison; r.Done() == nil && c.awaits(index) {
		c.setTheirs(peer, digest)
		a.reportComparison(c)
	}
	return true
}

func (a *Applier) beginDigest(index uint64) {
	if a.comparison != nil {
		a.comparison.giveUp()
	}
	c := &comparison{index: index, tell: a.onDigest, done: make(chan struct{})}
	a.comparison = c
	a.onDigest = nil
	write, err := a.cfg.Machine.Freeze()
	release := a.cfg.Machine.Releaser()
	a.runner.background(func() {
		defer release()
		sum := sha256.New()
		if err == nil {
			err = write(writerFunc(func(p []byte) (int, error) {
				if c.givenUp.Load() || a.stopping.Load() {
					return 0, fmt.Errorf("%w: a later comparison has begun, or the node stops", coterie.ErrOverloaded)
				}
				return sum.Write(p)
			}))
		}
		a.Put(func() {
			if err != nil && !c.givenUp.Load() && !a.stopping.Load() && a.warnings.Due("digest") {
				a.cfg.Log.Warn("no digest, so this replica is not compared", "node", a.cfg.Node, "index", c.index, "err", err)
			}
			c.setOwn(sum.Sum(nil), err)
			if c.tell != nil && err == nil {
				c.tell(a.digestEntry(c))
			}
			a.reportComparison(c)
		})
	})
}

type writerFunc func(p []byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// reportComparison reports the result once both digests are known.
func (a *Applier) reportComparison(c *comparison) {
	// A missing digest would count as a difference, and confirm could stop a healthy replica.
	if c.own == nil || c.theirs == nil {
		return
	}
	equal := bytes.Equal(c.own, c.theirs)
	if equal {
		a.cfg.Log.Info("the states are equal", "node", a.cfg.Node, "peer", c.peer, "index", c.index)
		if a.cfg.Matched != nil {
			a.cfg.Matched(c.index, c.peer)
		}
	} else {
		a.cfg.Log.Error("the state of this replica differs from the state of the peer; "+
			"if the other replicas say so too, the peer is wrong; correct the build of the wrong replica, and replace its disk",
			"replica", a.cfg.Node, "peer", c.peer, "index", c.index)
		a.cfg.Diverged(c.index, c.peer)
	}
	a.confirm(c.peer, equal)
}

func (a *Applier) digestEntry(c *comparison) []byte {
	return append(wire.AppendString(wire.AppendUvarint([]byte(digestMark), c.index), a.cfg.Node), c.own...)
}

// OnDigest is Digest for a protocol whose internal entries have no response. Call it before the request can be committed. It calls f,
// on the applying goroutine, with the second entry of the next comparison.
func (a *Applier) OnDigest(f func(entry []byte)) { a.Put(func() { a.onDigest = f }) }

// Digest waits for the digest of the newest request, and returns the second entry of the comparison. Any goroutine but the
// applying one may call it, after a request was applied.
func (a *Applier) Digest(ctx context.Context) (entry []byte, err error) {
	var c *comparison
	var done chan struct{}
	newest := make(chan *comparison, 1)
	a.Put(func() { newest <- a.comparison })
	for {
		select {
		case c = <-newest:
			done = c.done
		case <-done:
			if c.err != nil {
				return nil, fmt.Errorf("%s: digest at %d: %w", a.cfg.Directory.Package, c.index, c.err)
			}
			return a.digestEntry(c), nil
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-a.Done():
			return nil, a.Cause()
		}
	}
}
