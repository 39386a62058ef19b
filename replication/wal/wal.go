package wal

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"sync"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/histogram"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/replication/internal/vfs"
)

// Config describes a log: its directory, its owner and its limits. Only Dir is required.
type Config struct {
	Dir   string         // required; the directory, made if it is not there; nothing else may live in it
	Owner coterie.NodeID // the node whose memory this is, at most 255 bytes; Open rejects another node's log

	// SegmentSize is the size of a full segment in bytes, reserved on the disk at once; default 64 MiB, at
	// least 4 KiB. The first segments of a log are smaller, from 1 MiB on, each twice the one before.
	SegmentSize int64

	// NoSync leaves syncs to the operating system, except for one at the end of each segment and at Close.
	// Appended records then survive a crash of the process, but perhaps not of the machine. A crash of the
	// machine may lose new records after Keep has dropped the old ones in favor of them. Use NoSync only for
	// data that can be made again.
	NoSync bool

	// Log receives messages about a torn tail that was cut at Open and about streams that were moved.
	// Default slog.Default from Warn up.
	Log *slog.Logger

	fs vfs.FS // nil is the operating system's
}

const (
	defaultSegmentSize = 64 << 20
	firstSegmentSize   = 1 << 20
	minSegmentSize     = 4 << 10
)

func (c Config) withDefaults() Config {
	if c.SegmentSize == 0 {
		c.SegmentSize = defaultSegmentSize
	}
	c.Log = notice.Log(c.Log)
	if c.fs == nil {
		c.fs = logSystem(c.Dir)
	}
	return c
}

func (c Config) validate() error {
	v := valid.New("wal: Config.")
	v.Refuse(c.Dir == "", "Dir is empty")
	v.Refuse(len(c.Owner) > maxOwner, "Owner has %d bytes; at most %d", len(c.Owner), maxOwner)
	v.Refuse(c.SegmentSize != 0 && c.SegmentSize < minSegmentSize, "SegmentSize is %d; at least %d", c.SegmentSize, minSegmentSize)
	return v.Err()
}

// Log is a log in a directory, and itself the coterie.Journal of its default stream, the one with the empty name. Every
// method is safe for concurrent use: appends made at the same time, through any of its streams, share one sync.
//
// Invariants, held while mu is free:
//   - segments have numbers that count up by one, and only the last is written to;
//   - each segment but the last is durable up to the next one's prevEnd;
//   - at most one goroutine, the leader, has busy and with it the head: it writes one batch at a time, in order;
//   - a record acknowledged stands in the segments from its stream's first span on.
type Log struct {
	cfg  Config
	fs   *placedFS
	lock io.Closer
	root *Stream

	anyOwner bool // the first header that is read sets cfg.Owner

	mu        sync.Mutex   // guards all below
	idle      sync.Cond    // hears of the end of busy, removing and reading
	turn      [2]sync.Cond // waiting for a batch, by its number's parity: a batch wakes its own appenders only
	err       error        // the failure that poisoned the log
	closed    bool
	busy      bool   // a leader writes
	alone     uint64 // batches begun since an append last waited for a leader
	reading   int    // calls of Replay and Verify in progress: no segment may go
	removing  bool   // a goroutine removes segments
	pending   *batch // gathers what comes while the leader writes
	spare     *batch
	done      uint64 // number of the newest batch written
	streams   map[string]*stream
	lastID    uint32
	segments  []*segment // oldest first
	metrics   Metrics
	recovered Recovery

	ends        endsFile
	reaper      reaper
	syncLatency histogram.Histogram
	head        head // the leader owns it; mu guards it while there is no leader
}

var _ coterie.Journal = (*Log)(nil)

// segment is one file of the log.
type segment struct {
	header
	path string
	end  int64 // records written and acknowledged end here
	refs int   // streams that need it
}

// head is the file being written.
type head struct {
	seg     *segment
	f       vfs.File
	off     int64  // next byte to write
	zeroed  int64  // zeroAhead has written up to this offset
	chain   uint32 // crc of the last record
	durable bool   // all before off is synced
	marked  bool   // the last record is a mark
}

// stream is the state of one stream; a Stream is a handle on it.
type stream struct {
	id       uint32
	name     string
	next     uint64 // sequence number of the next record to come, from 1
	low      uint64 // sequence number of the oldest record that Keep has not dropped
	savedLow uint64 // low as the log on disk tells it
	named    uint64 // number of the newest segment that has its name in it by this process
	batch    uint64 // number of the newest batch that has records of the stream
	touch    int    // the index of its touch in that batch
	spans    []span // where its records stand, oldest first
}

// span is a stream's part of a segment.
type span struct {
	seg   *segment
	first uint64 // sequence numbers of its oldest and newest record in it
	last  uint64
	bytes int64

	places []place // where to begin to read, oldest first
	end    int64   // the offset behind the stream's newest record in the segment
}

// place is the position in a segment where a run of a stream's records begins. Replay can begin there rather than at
// the start of the segment, so that thousands of streams that share a log can be replayed one by one.
type place struct {
	first uint64 // sequence number of the first of them
	off   int64
	chain uint32 // crc of the record before
	id    uint32 // the stream's number there
}

// nearby is the distance, in bytes, up to which reading on costs no more than a new start behind it.
const nearby = 4 << 10

// Metrics counts the work of a log since Open, and the space that it holds.
type Metrics struct {
	Records  uint64 `help:"Records that were appended."`
	Bytes    uint64 `help:"Bytes in the bodies of the appended records."`
	Batches  uint64 `help:"Writes to the disk. Records that arrive together share one write."`
	Syncs    uint64 `help:"Syncs of segments."`
	Moved    uint64 `help:"Records that were copied, so that an old segment could go."`
	Removed  uint64 `help:"Segments that were removed."`
	Segments int    `help:"Segments that the log holds now."`
	DiskSize int64  `help:"Bytes of the segments that the log holds now."`
	LiveSize int64  `help:"An estimate of the bytes of the records that a stream still needs."`

	// SyncLatency is a [*github.com/coterie-go/coterie/transport/metrics.Histogram].
	SyncLatency *histogram.Histogram `help:"Time that the disk took for the sync of a segment."`
}

// Recovery is the result of the recovery in Open.
type Recovery struct {
	Segments int
	Records  uint64    // the records of all streams, also dropped records whose segment was still there
	Torn     *TornTail // nil if the log ended cleanly
}

// TornTail is the end of a batch that was being written when the process or the machine stopped. No caller was told
// that it was durable.
type TornTail struct {
	Segment string // path of the file
	Offset  int64  // where the log now ends
}

// Metrics returns the counters.
func (l *Log) Metrics() Metrics {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := l.metrics
	m.SyncLatency = l.syncLatency.Snapshot()
	m.Syncs = m.SyncLatency.Count()
	m.Segments = len(l.segments)
	m.DiskSize, m.LiveSize = l.sizes()
	return m
}

func (l *Log) sizes() (disk, live int64) {
	for i, seg := range l.segments {
		if i == len(l.segments)-1 {
			disk += seg.size
		} else {
			disk += seg.end
		}
	}
	for _, s := range l.streams {
		live += s.live()
	}
	return disk, live
}

// Recovery returns the state of the log that Open found on the disk.
func (l *Log) Recovery() Recovery { return l.recovered }

// Append makes the records durable in the default stream, in order, before it returns. After a crash during Append,
// some of the first records may be there. The records are copied. An error is final (ErrPoisoned), except for an error
// about the records themselves and coterie.ErrClosed. Nothing was written then.
func (l *Log) Append(records ...[]byte) error { return l.root.Append(records...) }

// Replay calls f with each record of the default stream, oldest first; see Stream.Replay.
func (l *Log) Replay(f func(record []byte) error) error { return l.root.Replay(f) }

// Keep permits the log to drop all but the newest records of the default stream; see [Stream.Keep].
func (l *Log) Keep(newest int) error { return l.root.Keep(newest) }

// usable returns why nothing can be done, mu held.
func (l *Log) usable() error {
	if l.closed {
		return fmt.Errorf("wal: %s: %w", l.cfg.Dir, coterie.ErrClosed)
	}
	return l.err
}

// poison stops the log for good and wakes all waiting callers, mu held.
func (l *Log) poison(err error) {
	if l.err == nil {
		l.err = fmt.Errorf("%w: %w", ErrPoisoned, err)
	}
	l.turn[0].Broadcast()
	l.turn[1].Broadcast()
}

// Close writes the pending appends and releases the directory. It stores the end, so that Open can distinguish damage to
// any record from a torn tail. Later calls of any stream's methods return coterie.ErrClosed. Closing twice is harmless.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	for l.busy || l.removing || l.reading > 0 || (l.err == nil && len(l.pending.touched) > 0) {
		l.idle.Wait()
	}
	err := l.err
	if err == nil {
		l.busy = true
		l.mu.Unlock()
		err = l.markEnd()
		l.mu.Lock()
		l.busy = false
	} else {
		err = nil // the callers of the failed append have its error
	}
	l.reaper.wait()
	return errors.Join(err, l.head.f.Close(), l.lock.Close())
}

// markEnd makes the head durable, and stores its end. Only Close calls it, as the leader.
func (l *Log) markEnd() error {
	err := l.seal()
	if err == nil {
		err = l.fs.checkHead()
	}
	if err == nil {
		err = l.saveBothEnds()
	}
	// The records of a moved log are durable by now, and its older ends stay true.
	if errors.Is(err, errMoved) {
		l.cfg.Log.Warn("wal: the end of the log is not stored", "err", err)
		return nil
	}
	return err
}

// seal writes a last mark, and the Keep calls that the disk does not have yet.
func (l *Log) seal() error {
	if err := l.syncHead(); err != nil {
		return err
	}
	b := newBatch(0)
	for _, s := range l.streams {
		if s.low > s.savedLow {
			b.touched = append(b.touched, touch{s: s, first: s.next, low: s.low, keep: true})
		}
	}
	if len(b.touched) == 0 && l.head.marked {
		return nil
	}
	if err := l.write(b); err != nil {
		return err
	}
	return l.syncHead()
}
