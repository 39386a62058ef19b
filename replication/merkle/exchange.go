package merkle

import (
	"errors"
	"iter"
	"math"

	"github.com/coterie-go/coterie/internal/wire"
)

// Errors that end an exchange; Exchange.Err returns them, and the calls that run one wrap them.
var (
	// ErrIncompatible is returned when the peer's tree has a different Config, so the trees cannot be compared.
	ErrIncompatible = errors.New("merkle: the peer's tree has another hash or secret")
	// ErrEndless is returned when an exchange has not finished after 65,536 replies, about 4 GB. The peer is faulty, or
	// the trees differ in tens of millions of keys. The differences found so far are valid. Repair them, and run
	// another exchange to find the rest.
	ErrEndless = errors.New("merkle: the exchange does not come to an end")
)

const (
	maxRounds  = 1 << 16
	manyParts  = 1 << 15 // waiting to be split: then depth first, to hold no more
	manyPlaces = 1 << 11 // waiting to be asked for: then before others
)

// Exchange is the initiator's side of a comparison with a peer's tree. The peer replies with [Answer] and does not
// learn the differences. An Exchange is a state machine without timers. Until Done, send Request to the peer, pass the
// reply to Receive, and read Differences. One request is in flight at a time; resend it if the request or its reply is
// lost.
//
// The first reply gives an estimate of the number of differing keys. The exchange then uses the sketch or ranges,
// whichever is cheaper; the tree keeps the first 64 cells of the sketch up to date. It lists all keys only if almost
// all differ. If a range has just one differing key, no further message is needed to locate it. Dividing the difference
// in [Fingerprint].Moment by the difference in Sum, modulo 2^61-1, gives the key's place. So the parts of a range serve
// as the cells of a sketch.
//
// Both trees may change during the exchange. Keys that changed may then be missed, reported
// on a side where they no longer are, or reported twice. The next exchange finds the remaining differences. A
// difference is a reason to compare the two values, never a reason to overwrite or delete. So no value is lost.
//
// The peer's messages are validated. A faulty peer can at most report false differences or hide real ones. The state is
// bounded in proportion to the tree and to the content of one message, and every exchange ends.
//
// An Exchange is not safe for concurrent use. Receive and Differences use its tree.
type Exchange struct {
	tree  *Tree
	asked request
	under []byte // the request in progress; nil if done
	err   error
	stats Stats
	most  int // rounds: maxRounds; tests have fewer

	root    Fingerprint  // the peer's
	depth   int          // the deepest range of its sample that differs
	theirs  []cell       // the cells of the peer's sketch so far
	levels  []level      // by depth; nil unless the exchange compares ranges
	waiting int          // the parts in levels
	guesses []guess      // to be asked for by place
	guessed []guess      // asked for
	splits  []part       // asked for
	lists   []span       // to be listed by the peer
	found   []Difference // not taken yet
	lefts   []span       // where the peer has nothing, not taken yet
}

// level is the parts of one depth.
type level struct {
	parts  []part  // to be split
	sorted bool    // and each there once
	crowd  float64 // how many differing keys each has, about
}

// part is a prefix of places where the two sides differ, and the peer's fingerprint of it.
type part struct {
	prefix uint64
	theirs Fingerprint
}

// guess is the place that seems to hold the only differing key of a part.
type guess struct {
	place uint64
	depth int
	part  part
}

// Stats counts the cost of an exchange so far. Bytes are payload bytes; a request that was sent again counts once.
type Stats struct {
	Rounds        int // replies accepted
	BytesSent     int
	BytesReceived int
	Differences   int // keys yielded by Exchange.Differences
}

// NewExchange begins an exchange over a tree. The id distinguishes its messages from other exchanges between the same
// two nodes. It must be new each time: a random number, or a counter that survives restarts.
func NewExchange(t *Tree, id uint64) *Exchange {
	x := &Exchange{tree: t, most: maxRounds}
	x.asked.exchange = id
	x.ask(request{header: header{kind: kindProbe}, hasher: t.hasher.id(), root: t.Root()})
	return x
}

// Request returns the request in progress, to be sent now, and again if no reply comes. It returns nil if the exchange
// is done.
func (x *Exchange) Request() []byte { return x.under }

// Done reports whether the exchange has ended. Unread Differences may remain.
func (x *Exchange) Done() bool { return x.under == nil }

// Err returns why the exchange ended early, [ErrIncompatible] or [ErrEndless], or nil.
func (x *Exchange) Err() error { return x.err }

// Stats returns the cost of the exchange so far.
func (x *Exchange) Stats() Stats { return x.stats }

// Differences yields, once each, the keys found to differ so far: Left is only in this tree, Right only at the peer.
// The loop may repair the tree. If the loop exits early, the next call yields the remaining differences.
func (x *Exchange) Differences() iter.Seq2[string, Side] {
	return func(yield func(string, Side) bool) {
		for len(x.found) > 0 {
			d := x.found[0]
			x.found = x.found[1:]
			x.stats.Differences++
			if !yield(d.Key, d.Side) {
				return
			}
		}
		x.found = nil
		for len(x.lefts) > 0 {
			s := x.lefts[0]
			x.lefts = x.lefts[1:]
			if !x.takeLefts(s, yield) {
				return
			}
		}
	}
}

// takeLefts yields the keys of a span. If yield returns false or panics, the remaining keys come another time.
func (x *Exchange) takeLefts(s span, yield func(string, Side) bool) (more bool) {
	var last item
	defer func() {
		if !more {
			x.keepLefts(last, s.high)
		}
	}()
	finished := true
	x.tree.each(s, func(it item) bool {
		x.stats.Differences++
		last = it
		finished = yield(it.key, Left)
		return finished
	})
	return finished
}

// keepLefts queues the keys after an item and below a place.
func (x *Exchange) keepLefts(last item, high uint64) {
	x.tree.each(span{last.place, high}, func(it item) bool {
		switch {
		case it.place != last.place:
			x.lefts = append(x.lefts, span{it.place, high})
			return false
		case it.compare(last.place, last.key) > 0: // a span cannot begin between keys of one place
			x.found = append(x.found, Difference{it.key, Left})
		}
		return true
	})
}

func (x *Exchange) ask(q request) {
	q.exchange, q.number = x.asked.exchange, x.asked.number+1
	x.asked = q
	x.under = q.encode()
	x.stats.BytesSent += len(x.under)
}

// Receive handles a reply, and reports whether it matches the outstanding request. If so, there is a new Request, or
// the exchange is done. It ignores stale replies and replies to other exchanges. For a malformed reply it returns an
// error and changes nothing.
func (x *Exchange) Receive(payload []byte) (taken bool, err error) {
	h, r, err := readHeader(payload)
	if err != nil {
		return false, err
	}
	if h.kind&replyBit == 0 {
		r.Fail("got a request, want a reply")
		return false, r.Err()
	}
	if x.Done() || h.exchange != x.asked.exchange || h.number != x.asked.number {
		return false, nil
	}
	if h.kind != x.asked.kind|replyBit {
		r.Fail("unexpected reply kind %d", h.kind)
		return false, r.Err()
	}
	switch x.asked.kind {
	case kindProbe:
		err = x.receiveProbe(&r)
	case kindSketch:
		err = x.receiveSketch(&r)
	case kindSplit:
		err = x.receiveSplit(&r)
	case kindNames:
		err = x.receiveNames(&r)
	case kindList:
		err = x.receiveList(&r)
	}
	if err != nil {
		return false, err
	}
	x.stats.Rounds++
	x.stats.BytesReceived += len(payload)
	if x.asked.number == h.number { // not asked on yet
		x.next()
	}
	return true, nil
}

func (x *Exchange) end(err error) {
	x.under, x.err = nil, err
	x.asked.number++
	x.levels, x.waiting, x.theirs = nil, 0, nil
	x.guesses, x.guessed, x.splits, x.lists = nil, nil, nil, nil
}

// next chooses the next request.
func (x *Exchange) next() {
	if x.stats.Rounds >= x.most {
		x.end(ErrEndless)
		return
	}
	switch {
	case len(x.guesses) >= manyPlaces:
		x.askNames()
	case len(x.lists) >= manyPlaces:
		x.askList()
	case x.waiting > 0:
		x.askSplit()
	case len(x.guesses) > 0:
		x.askNames()
	case len(x.lists) > 0:
		x.askList()
	default:
		x.end(nil)
	}
}

// receiveProbe chooses the way: nothing to do, a single key, the sketch, or ranges.
func (x *Exchange) receiveProbe(r *wire.Reader) error {
	hasher := r.Uint32()
	root := readFingerprint(r)
	more := r.Bool()
	var first []cell
	var sample []Fingerprint
	if more {
		for range firstCells {
			first = append(first, readCell(r))
		}
		for range sampleDepths(root.Count) {
			sample = append(sample, readFingerprint(r))
		}
	}
	if err := r.Done(); err != nil {
		return err
	}
	x.root = root
	mine := x.tree.Root()
	switch {
	case hasher != x.tree.hasher.id():
		x.end(ErrIncompatible)
	case root == mine:
		x.end(nil)
	case !more, root == Fingerprint{}:
		x.compare(0, 0, root, true)
	case mine.Count == 0 || root.Count <= fewKeys:
		x.lists = append(x.lists, all)
	default:
		x.theirs = first
		x.depth = x.deepest(sample)
		x.choose()
	}
	return nil
}

// fewKeys is the most keys that a peer lists in place of the cells of a sketch, which take as many bytes.
const fewKeys = 32

// deepest returns the depth of the smallest range of a sample that differs. It is about the binary logarithm of the
// number of differing keys.
func (x *Exchange) deepest(sample []Fingerprint) int {
	deepest := 0
	for i, depth := range sampleDepths(x.root.Count) {
		if sample[i] != x.tree.fingerprint(prefix(0, depth)) {
			deepest = depth
		}
	}
	return deepest
}

// choose continues by sketch or by ranges. For few differing keys both take about 30 bytes for each, and the sketch
// takes fewer rounds, one for each of its steps. For many differing keys, ranges take fewer bytes, and no more time if
// the keys are more.
func (x *Exchange) choose() {
	const sketchDepth = 4 // differs for about 2^4 differing keys: up to some 40 the sketch can tell
	switch {
	case x.peel():
	case x.depth <= sketchDepth && len(x.theirs) < sketchCells:
		x.ask(request{header: header{kind: kindSketch}, from: len(x.theirs), to: min(2*len(x.theirs), sketchCells)})
	default:
		x.part(0, part{0, x.root})
		x.levels[0].crowd = math.Exp2(float64(max(x.depth, sketchDepth+2) - 2))
	}
}

func (x *Exchange) receiveSketch(r *wire.Reader) error {
	var more []cell
	for range x.asked.to - x.asked.from {
		more = append(more, readCell(r))
	}
	if err := r.Done(); err != nil {
		return err
	}
	x.theirs = append(x.theirs, more...)
	x.choose()
	return nil
}

// peel decodes the sketch, if that succeeds.
func (x *Exchange) peel() bool {
	places, ok := x.tree.peel(x.theirs)
	if !ok {
		return false
	}
	for _, p := range places {
		if p.digest != 0 {
			x.left(p.place, p.digest)
		} else {
			x.guesses = append(x.guesses, guess{p.place, 0, part{0, x.root}})
		}
	}
	return true
}

// left reports this tree's key at a place, if a key there has the digest.
func (x *Exchange) left(place uint64, digest Digest) bool {
	for _, it := range x.tree.at(place) {
		if it.digest == digest {
			x.found = append(x.found, Difference{it.key, Left})
			return true
		}
	}
	return false
}
