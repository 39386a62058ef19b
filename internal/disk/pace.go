package disk

import (
	"context"
	"io"
	"time"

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
func (p *Pace) Reader(r io.ReadCloser) io.Reader {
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
