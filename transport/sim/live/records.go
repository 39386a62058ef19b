package live

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/coterie-go/coterie"
)

const (
	recordsFormat = 1
	maxLineBytes  = 1 << 20
	maxCaptures   = 1024
	maxTime       = 10 * 365 * 24 * time.Hour

	kindSend    = "send"
	kindReceive = "receive"
	kindFault   = "fault"
)

// head is the first line that a Capture writes.
type head struct {
	Format  byte             `json:"format"`
	Node    coterie.NodeID   `json:"node"`
	Nodes   []coterie.NodeID `json:"nodes"` // in the order of the vectors
	Start   time.Time        `json:"start"`
	Evicted uint64           `json:"evicted,omitempty"`
}

// record is each further line.
type record struct {
	At       time.Duration  `json:"at"` // since head.Start, by the monotonic clock
	Kind     string         `json:"kind"`
	Peer     coterie.NodeID `json:"peer,omitempty"`
	ID       uint64         `json:"id,omitempty,string"` // the message's id
	Vector   []uint64       `json:"vector,omitempty"`
	Size     int32          `json:"size,omitempty"`     // the size of a sent payload
	Duration time.Duration  `json:"duration,omitempty"` // the duration of a fault
	Text     string         `json:"text,omitempty"`
}

// timeline is one Capture in a merge. It has one clock.
type timeline struct {
	head
	offset time.Duration // from the times of its records to the common time
	last   *event        // the newest message read
}

// event is a record in a merge.
type event struct {
	record
	timeline    *timeline
	input, line int
	rank        uint64 // the sum of Vector, which grows along each chain of causes
	previous    *event // on the same timeline
	send        *event // for a received message, the event of its sending; nil if that was not recorded
	arrived     bool   // for a sent message, whether it has arrived
}

func lineError(input, line int, err error) error {
	return fmt.Errorf("live: input %d, line %d: %w", input, line, err)
}

// history holds the inputs of a merge.
type history struct {
	timelines []*timeline
	events    []*event
	sends     map[uint64]*event
}

func (h *history) read(input int, r io.Reader) error {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLineBytes)
	number, earlier := 1, len(h.timelines)
	for ; lines.Scan() && lines.Err() == nil; number++ { // a line that a failed read has cut is not malformed
		// Files that were joined may have a byte-order mark on any line.
		text := bytes.TrimSpace(bytes.TrimPrefix(lines.Bytes(), []byte("\uFEFF")))
		if len(text) == 0 {
			continue
		}
		var line struct {
			head
			record
		}
		err := json.Unmarshal(text, &line)
		switch {
		case line.Format > recordsFormat:
			err = &coterie.FormatError{What: "capture", Got: line.Format, Max: recordsFormat}
		case err != nil:
		case line.Format == recordsFormat:
			err = h.addTimeline(line.head)
		case len(h.timelines) == earlier:
			err = errors.New("the line with the format is missing")
		default:
			err = h.addEvent(&event{record: line.record, timeline: h.timelines[len(h.timelines)-1], input: input, line: number})
		}
		if err != nil {
			return lineError(input, number, err)
		}
	}
	if err := lines.Err(); err != nil {
		return lineError(input, number, err)
	}
	if len(h.timelines) == earlier {
		return lineError(input, number, errors.New("the input is empty"))
	}
	return nil
}

func (h *history) addTimeline(first head) error {
	switch {
	case !slices.Contains(first.Nodes, first.Node) || slices.Contains(first.Nodes, "") || len(first.Nodes) > maxNodes:
		return fmt.Errorf("nodes must list %.80q, no empty id, and at most %d ids", first.Node, maxNodes)
	case len(h.timelines) == maxCaptures:
		return fmt.Errorf("more than %d captures", maxCaptures)
	case len(h.timelines) > 0 && !slices.Equal(first.Nodes, h.timelines[0].Nodes):
		return fmt.Errorf("the nodes %.80q differ from %.80q in the first capture", first.Nodes, h.timelines[0].Nodes)
	}
	h.timelines = append(h.timelines, &timeline{head: first})
	return nil
}

func (h *history) addEvent(e *event) error {
	h.events = append(h.events, e)
	for _, counter := range e.Vector {
		e.rank += counter
	}
	switch {
	case e.At.Abs() > maxTime || e.Duration < 0 || e.Duration > maxTime || e.Size < 0:
		return errors.New("the time, the duration or the size is out of range")
	case e.Kind == kindFault:
		return nil
	case e.Kind != kindSend && e.Kind != kindReceive:
		return fmt.Errorf("unknown kind %.80q", e.Kind)
	case len(e.Vector) != len(e.timeline.Nodes) || slices.Max(e.Vector) > maxCounter:
		return fmt.Errorf("the vector must have %d counters of at most 2^52", len(e.timeline.Nodes))
	case e.timeline.last != nil && e.rank <= e.timeline.last.rank:
		return errors.New("the vector does not follow the previous vector")
	case e.Kind == kindSend && h.sends[e.ID] != nil:
		return fmt.Errorf("message %d is sent twice; pass each capture once", e.ID)
	case e.Kind == kindSend:
		h.sends[e.ID] = e
	}
	e.previous, e.timeline.last = e.timeline.last, e
	return nil
}
