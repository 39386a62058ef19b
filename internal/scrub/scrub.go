// Package scrub holds the parts that are shared by the checks which read the files of a running node again.
package scrub

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/backoff"
)

// BytesPerSecond bounds the reads of a check, so that the syncs of the log keep most of the disk.
const BytesPerSecond = 32 << 20

// step is the number of bytes between two pauses. A pause for each small read would cost more than the read.
const step = 256 << 10

// Pace bounds the rate of one check. It is not safe for concurrent use.
type Pace struct {
	ctx    context.Context
	unpaid int // bytes since the last pause
}

// NewPace returns the Pace of a check that ends with ctx.
func NewPace(ctx context.Context) *Pace { return &Pace{ctx: ctx} }

// Wait counts the bytes of a read, and pauses if they are due. It returns the error of the context.
func (p *Pace) Wait(bytes int) error {
	p.unpaid += bytes
	if p.unpaid < step {
		return p.ctx.Err()
	}
	pause := time.Duration(p.unpaid) * time.Second / BytesPerSecond
	p.unpaid = 0
	return backoff.Sleep(p.ctx, pause)
}

// Reader returns r at this pace, past the page cache.
func (p *Pace) Reader(r io.Reader) io.Reader {
	DropCache(r)
	return reader{r, p}
}

type reader struct {
	r    io.Reader
	pace *Pace
}

func (r reader) Read(b []byte) (int, error) {
	n, err := r.r.Read(b)
	if stopped := r.pace.Wait(n); stopped != nil {
		return n, stopped
	}
	return n, err
}

// DropCache makes the next reads of a snapshot come from the disk, if its reader can. The page cache would hide damage
// until the machine restarts.
func DropCache(r io.Reader) {
	if file, ok := r.(interface{ DropCache() }); ok {
		file.DropCache()
	}
}

// Journal checks the files of a journal. A journal without the method Verify gives errors.ErrUnsupported.
func Journal(ctx context.Context, journal coterie.Journal) error {
	v, ok := journal.(interface{ Verify(context.Context) error })
	if !ok {
		return fmt.Errorf("the journal is not checked, because %T has no method Verify: %w", journal, errors.ErrUnsupported)
	}
	return v.Verify(ctx)
}
