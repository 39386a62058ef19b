package embed

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/coterie-go/coterie/internal/dump"
	"github.com/coterie-go/coterie/internal/eof"
	"github.com/coterie-go/coterie/internal/wire"
	"github.com/coterie-go/coterie/replication/backup"
)

// The last frame of a backup is trailerMark and the checksum of all earlier bytes. The frame lies behind the snapshot, where
// the reader of the snapshot ignores it.
const (
	trailerMark  = "checksum"
	trailerBytes = 1 + len(trailerMark) + 8 + 1 // with the length of the frame, and the byte that ends a backup
)

func trailerOf(sum *xxhash.Digest) []byte {
	return append(wire.AppendBytes(nil, sum.Sum([]byte(trailerMark))), 0)
}

// Freeze implements [backup.Source]. The backup has keys, queues and Config.StateMachine at one moment. Its origin stays the same
// after a restore or a recovery, and is 0 while the stored data has no origin yet.
func (n *Node) Freeze(ctx context.Context) (view backup.View, err error) {
	if _, err := n.keys.Status(ctx); err != nil { // it waits for a leader
		return nil, err
	}
	origin := n.machine.origin.Load()
	if view, err = n.raft.Freeze(ctx); err != nil {
		return nil, err
	}
	return frozen{view, origin}, nil
}

type frozen struct {
	backup.View
	origin uint64
}

func (f frozen) Origin() uint64 { return f.origin }

func (f frozen) Write(ctx context.Context, since uint64, w io.Writer) (through uint64, err error) {
	sum := xxhash.New()
	if through, err = f.View.Write(ctx, since, &tailKeeper{w: io.MultiWriter(sum, w), keep: 1}); err == nil {
		_, err = w.Write(trailerOf(sum))
	}
	return through, err
}

// tailKeeper passes on all but the last bytes of a stream.
type tailKeeper struct {
	w    io.Writer
	keep int
	tail []byte
}

func (t *tailKeeper) Write(b []byte) (_ int, err error) {
	t.tail = append(t.tail, b...)
	if n := len(t.tail) - t.keep; n > 0 {
		_, err = t.w.Write(t.tail[:n])
		t.tail = slices.Delete(t.tail, 0, n)
	}
	return len(b), err
}

var errDamaged = fmt.Errorf("embed: the backup is cut, or does not have its checksum; restore another copy: %w", wire.ErrMalformed)

// verifier ends a damaged backup with an error, so its restore never takes effect.
type verifier struct {
	r        io.Reader
	required bool // only a backup of the first rules may lack the trailer
	sum      *xxhash.Digest
	end      tailKeeper
}

func newVerifier(r io.Reader, required bool) *verifier {
	sum := xxhash.New()
	return &verifier{r, required, sum, tailKeeper{w: sum, keep: trailerBytes}}
}

func (v *verifier) Read(b []byte) (int, error) {
	n, err := v.r.Read(b)
	_, _ = v.end.Write(b[:n]) // a hash has no errors
	if !errors.Is(err, io.EOF) {
		return n, err
	}
	present := bytes.Index(v.end.tail, []byte(trailerMark)) == 1
	if (v.required || present) && !bytes.Equal(v.end.tail, trailerOf(v.sum)) {
		err = errDamaged
	}
	return n, err
}

// CheckRestore implements [backup.Checker]. It makes this node the leader.
func (n *Node) CheckRestore(ctx context.Context, r io.Reader) error {
	_, err := n.checkRestore(ctx, r)
	return err
}

func (n *Node) checkRestore(ctx context.Context, r io.Reader) (h snapshotHeader, err error) {
	if err := n.takeOver(ctx); err != nil {
		return h, err
	}
	var head bytes.Buffer
	err = n.raft.CheckRestore(ctx, io.TeeReader(r, &head))
	if err == nil { // in the log, a wrong header would stop every member
		h, err = n.machine.readHeader(dump.Data(io.MultiReader(&head, r)))
	}
	if err == nil && h.origin != 0 {
		err = n.awaitRules(ctx)
	}
	return h, err
}

// awaitRules gives a new cluster the time to switch the second rules on.
func (n *Node) awaitRules(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*n.cfg.ElectionTimeout)
	defer cancel()
	for try := 0; !n.machine.upgraded(); try++ {
		if pauses.Wait(ctx, try) != nil {
			return fmt.Errorf("embed: this backup is %w until all members have been up together; start or upgrade them", errors.ErrUnsupported)
		}
	}
	return nil
}

// Restore implements [backup.Target]. The cluster must have no key, lease or queue. This node becomes the leader first, so it must
// be a voter. See [consensus.Driver.Restore] for the limits, and the package comment for a program that writes at its start.
func (n *Node) Restore(ctx context.Context, r io.Reader, gap uint64) error {
	r = eof.NewReader(r) // the verifier must take a failed read neither for damage nor for the end
	var head bytes.Buffer
	h, err := n.checkRestore(ctx, io.TeeReader(r, &head))
	if err != nil {
		return err
	}
	return n.raft.Restore(ctx, newVerifier(io.MultiReader(&head, r), h.origin != 0), gap)
}

func (n *Node) takeOver(ctx context.Context) error {
	if err := n.HandOver(ctx, n.cfg.ID); err != nil {
		return err
	}
	_, err := n.keys.Status(ctx) // the previous leader answers before this node has won
	return err
}
