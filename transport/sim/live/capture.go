package live

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/internal/notice"
	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// The header of a payload is: format (1 byte), checksum of the nodes' ids (4), id of the message (8), vector (8 for each node).
// Its size is fixed, so that the limit of payloads does not change during a run.
const (
	headerFormat    = 1
	headerFixedSize = 1 + 4 + 8
	maxNodes        = 256
	maxCounter      = 1 << 52 // The sum of a vector cannot overflow.
	maxTextRunes    = 200
	defaultLimit    = 50_000
)

// CaptureConfig configures a Capture.
type CaptureConfig struct {
	// Nodes lists all nodes in any order; required, at most 256. A Capture rejects the messages of a Capture with other Nodes.
	Nodes []coterie.NodeID
	// Describer names the sent messages in the diagram. Many goroutines call it at once. By default no content is recorded.
	Describer coterie.Describer
	Limit     int          // newest records kept, each of about 100 bytes with a vector and a text; default 50,000
	Log       *slog.Logger // warns of rejected messages; default slog.Default from Warn up
}

// Capture is a coterie.Transport that records its messages with vector timestamps, for [Merge].
// It adds a header to each payload, so every node needs a Capture. It rejects and counts messages without the header.
//
// To see the effects of [Faults], put the Capture outside: NewCapture(faults.Transport(tcp), cfg).
// Around a channel of a transport.Mux, a Capture does not record the channel's side.
// Find the optional methods of the wrapped transport by [coterie.As]. A Capture is safe for concurrent use.
type Capture struct {
	wrapper
	cfg      CaptureConfig
	self     int // index in cfg.Nodes
	checksum uint32
	start    time.Time
	rejected atomic.Uint64
	notices  notice.Limiter

	mu       sync.Mutex
	vector   []uint64
	records  []record
	recorded uint64
}

// NewCapture wraps a transport. The error names the wrong fields of CaptureConfig.
func NewCapture(below coterie.Transport, cfg CaptureConfig) (*Capture, error) {
	if below == nil {
		return nil, errors.New("live: the transport to capture is nil")
	}
	v := valid.New("live: CaptureConfig.", checkNodes("CaptureConfig.Nodes", cfg.Nodes))
	cfg.Nodes = distinct(cfg.Nodes)
	self := slices.Index(cfg.Nodes, below.LocalID())
	v.Refuse(self < 0 || len(cfg.Nodes) > maxNodes, "Nodes must list %q, and at most %d nodes", below.LocalID(), maxNodes)
	v.Refuse(cfg.Limit < 0, "Limit is %d; it must not be negative", cfg.Limit)
	if err := v.Err(); err != nil {
		return nil, err
	}
	cfg.Limit, cfg.Log = cmp.Or(cfg.Limit, defaultLimit), notice.Log(cfg.Log)
	var ids []byte
	for _, id := range cfg.Nodes {
		ids = wire.AppendString(ids, id)
	}
	return &Capture{
		wrapper: newWrapper(below), cfg: cfg, self: self, checksum: crc32.ChecksumIEEE(ids),
		start: time.Now(), vector: make([]uint64, len(cfg.Nodes)),
	}, nil
}

// HeaderSize returns the bytes by which the Capture lowers the limit of payloads: 13, and 8 for each node.
func (c *Capture) HeaderSize() int { return headerFixedSize + 8*len(c.cfg.Nodes) }

// Send records a message and sends it with the header.
func (c *Capture) Send(to coterie.NodeID, payload []byte) error {
	// A random id stays unique when the node restarts.
	r := record{Kind: kindSend, Peer: to, ID: rand.Uint64(), Size: int32(len(payload)), Text: "message"}
	if c.cfg.Describer != nil {
		r.Text = fmt.Sprintf("%.*s", maxTextRunes, c.cfg.Describer.Describe(payload))
	}
	header := append(make([]byte, 0, c.HeaderSize()), headerFormat)
	header = wire.AppendUint64(wire.AppendUint32(header, c.checksum), r.ID)
	for _, counter := range c.stamp(r) {
		header = wire.AppendUint64(header, counter)
	}
	if err := c.sendParts(to, header, payload); err != nil {
		return fmt.Errorf("live: send with a header of %d bytes: %w", len(header), err)
	}
	return nil
}

// Receive sets the handler, which gets the payloads without the header.
func (c *Capture) Receive(handle func(from coterie.NodeID, payload []byte)) {
	if handle == nil {
		c.below.Receive(nil)
		return
	}
	c.below.Receive(func(from coterie.NodeID, message []byte) {
		r, payload, err := c.decode(from, message)
		if err == nil {
			c.stamp(r)
			handle(from, payload)
		} else if n := c.rejected.Add(1); c.notices.Due(fmt.Sprintf("%s %T", from, err)) { // by peer and kind of fault
			c.cfg.Log.Warn("live: message rejected", "node", c.LocalID(), "peer", from, "refused", n, "error", err)
		}
	})
}

var errNoHeader = errors.New("the header is missing; every node needs a Capture with the same Nodes")

func (c *Capture) decode(from coterie.NodeID, message []byte) (r record, payload []byte, err error) {
	in := wire.NewReader(message)
	head := in // only the checksum tells a header from a payload without one
	if format, checksum := in.Byte(), in.Uint32(); checksum != c.checksum || format < headerFormat {
		return r, nil, errNoHeader
	}
	if _, err := head.Format(headerFormat, "capture header"); err != nil {
		return r, nil, err
	}
	r = record{Kind: kindReceive, Peer: from, ID: in.Uint64(), Vector: make([]uint64, len(c.cfg.Nodes))}
	for i := range r.Vector {
		if r.Vector[i] = in.Uint64(); r.Vector[i] > maxCounter/2 {
			in.Fail("counter %d in a capture header", r.Vector[i])
		}
	}
	return r, in.Rest(), in.Err()
}

// stamp merges the vector of a record into the clock, and stores the record with the new vector. It returns that vector.
func (c *Capture) stamp(r record) []uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, counter := range r.Vector {
		c.vector[i] = max(c.vector[i], counter)
	}
	c.vector[c.self]++
	r.At, r.Vector = time.Since(c.start), append(r.Vector[:0], c.vector...)
	c.storeLocked(r)
	return r.Vector
}

func (c *Capture) storeLocked(r record) {
	if len(c.records) == c.cfg.Limit {
		c.records = c.records[1:]
	}
	c.records = append(c.records, r)
	c.recorded++
}

// AddFaults records the faults of a run in this process, so that the diagram shows them. Call it on one Capture.
func (c *Capture) AddFaults(report Report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, f := range report.Played {
		c.storeLocked(record{Kind: kindFault, At: report.Start.Sub(c.start) + f.At, Duration: f.Duration, Text: f.String()})
	}
}

// Close closes the wrapped transport. The records stay readable.
func (c *Capture) Close() error { return c.below.Close() }

// WriteJSON writes the kept records as JSON lines, for [Merge]. The node may continue meanwhile.
func (c *Capture) WriteJSON(w io.Writer) error {
	c.mu.Lock()
	records, evicted := c.records, c.recorded-uint64(len(c.records)) // Stored records never change.
	c.mu.Unlock()
	buf := bufio.NewWriter(w)
	out := json.NewEncoder(buf)
	err := out.Encode(head{Format: recordsFormat, Node: c.LocalID(), Nodes: c.cfg.Nodes, Start: c.start.UTC(), Evicted: evicted})
	for i := 0; i < len(records) && err == nil; i++ {
		err = out.Encode(&records[i])
	}
	if err == nil {
		err = buf.Flush()
	}
	if err != nil {
		return fmt.Errorf("live: write records: %w", err)
	}
	return nil
}

// CaptureMetrics counts the work of a Capture.
type CaptureMetrics struct {
	Recorded uint64 `help:"Records that were captured."`
	Evicted  uint64 `help:"Records that newer records have replaced."`
	Refused  uint64 `help:"Messages without a valid header."`
}

// Metrics returns the counters.
func (c *Capture) Metrics() CaptureMetrics {
	c.mu.Lock()
	defer c.mu.Unlock()
	return CaptureMetrics{Recorded: c.recorded, Evicted: c.recorded - uint64(len(c.records)), Refused: c.rejected.Load()}
}
