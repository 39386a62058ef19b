package embed

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/coterie-go/coterie/consensus/kv"
	"github.com/coterie-go/coterie/internal/callopt"
)

// progressEvery is the longest wait for a change. A quiet watch then repeats its line of the type begin.
const progressEvery = 5 * time.Second

// position is the field resume of a watch. "7.2" stands after the first two events of revision 7. Under the second rules the
// identity of the cluster follows, because another cluster has other events there.
type position struct{ revision, events, cluster uint64 }

func (p position) String() string {
	if p.cluster == 0 {
		return fmt.Sprintf("%d.%d", p.revision, p.events)
	}
	return fmt.Sprintf("%d.%d.%016x", p.revision, p.events, p.cluster)
}

// position returns the start of a watch, and whether it comes from an earlier watch. A browser repeats its first URL, so the header wins.
func (c *call) position() (p position, resumed bool) {
	text := cmp.Or(c.r.Header.Get("Last-Event-ID"), c.query.Get("revision"), "0")
	revision, rest, resumed := strings.Cut(text, ".")
	events, cluster, _ := strings.Cut(rest, ".")
	p.revision = c.parseNumber("revision", revision, 64)
	p.events = c.parseNumber("revision", cmp.Or(events, "0"), 64)
	if strings.Contains(rest, ".") {
		p.cluster, _ = strconv.ParseUint(cluster, 16, 64) // it is 0 after an error
		c.require(len(cluster) == 16 && p.cluster != 0, "revision is %q; want a number, or the resume of a watch", text)
	}
	c.require(p.revision > 0 || p.events == 0, "revision 0 stands for the next change, and has no events to skip")
	return p, resumed
}

func (n *Node) watch(c *call) (any, error) {
	span := c.spanOfQuery()
	from, resumed := c.position()
	if n.cfg.Guard != nil && c.err == nil {
		c.err = checkKeys(c.ctx, n.cfg.Guard, MayReadKeys, span)
	}
	if c.err != nil {
		return nil, c.err
	}
	from, err := n.checkPosition(c.ctx, from, resumed)
	if err != nil {
		return nil, err
	}
	f := &watchStream{c: c, cache: &n.events, from: from, at: position{revision: from.revision, cluster: from.cluster}}
	if c.r.Method == http.MethodHead {
		f.setHeaders()
		return nil, nil
	}
	// On a node without a leader the watch ends, so that the caller goes to another node.
	keys, _ := kv.NewClient(kv.ClientConfig{Replica: n.replica, LeaderTimeout: 5 * n.cfg.ElectionTimeout}) // the config is valid
	ctx := context.WithValue(n.lend(c, admitAtOnce), callopt.ProgressKey{}, callopt.Progress{Every: progressEvery, Report: f.endBatch})
	for e, err := range keys.Watch(ctx, span, from.revision) {
		switch {
		case err == nil:
			f.batch = append(f.batch, e)
		case f.flushed.IsZero():
			return nil, err
		default:
			f.fail(cmp.Or(n.stopping(), c.lapsed(), err))
		}
	}
	return nil, nil
}

// checkPosition returns the position as this cluster names it.
func (n *Node) checkPosition(ctx context.Context, p position, resumed bool) (position, error) {
	ctx, cancel := context.WithTimeout(ctx, defaultTimeout)
	defer cancel()
	store, err := n.keys.Status(ctx)
	if err != nil {
		return p, err
	}
	m, err := n.look(ctx)
	p.revision = cmp.Or(p.revision, store.Revision+1)
	switch {
	case err != nil:
		return p, err
	case p.cluster != 0 && p.cluster != m.Members.Identity:
		return p, fmt.Errorf("embed: the position belongs to the cluster %016x, and this is %016x; read the keys again%.0w",
			p.cluster, m.Members.Identity, kv.ErrCompacted)
	case p.revision <= store.Oldest && !resumed: // a watch may resume before the history if its own keys have not changed
		return p, &kv.CompactedError{Asked: p.revision, Oldest: store.Oldest}
	case p.revision > store.Revision+1:
		return p, fmt.Errorf("%w: asked for %d, the newest is %d; read the keys again", kv.ErrFuture, p.revision, store.Revision)
	}
	p.cluster = m.Members.Identity
	return p, nil
}

// watchStream writes the response to a watch, as lines of JSON or as server-sent events.
type watchStream struct {
	c        *call
	cache    *eventCache
	from, at position
	batch    []kv.Event // the events since the last endBatch; large values are the store's own memory
	flushed  time.Time  // zero until the status has left
	err      error      // the caller has left
}

const eventStream = "text/event-stream"

func (c *call) wantsEvents() bool {
	return c.r.URL.Path == "/v1/watch" && strings.HasPrefix(strings.ToLower(c.r.Header.Get("Accept")), eventStream)
}

func (f *watchStream) setHeaders() {
	h := f.c.w.Header()
	h.Set("Content-Type", "application/x-ndjson")
	if f.c.wantsEvents() {
		h.Set("Content-Type", eventStream)
	}
	h.Set("Cache-Control", "no-store")
	h.Set("X-Accel-Buffering", "no") // nginx would hold the lines back
}

func (f *watchStream) begin() {
	if f.flushed.IsZero() {
		f.setHeaders()
		f.write(object{"type": "begin", "resume": f.from.String()})
		_ = f.flush() // see endBatch
	}
}

// writeBatch takes the revision with which the watch goes on. It reports whether it has written a change, and whether the revision
// of the last change goes on.
func (f *watchStream) writeBatch(next uint64) (written, more bool) {
	var line []byte
	for i, e := range f.batch {
		f.batch[i] = kv.Event{} // a slow watcher must not keep the values that it has passed
		f.moveTo(e.Revision())
		f.at.events++
		if f.err != nil || (f.at.revision == f.from.revision && f.at.events <= f.from.events) {
			continue
		}
		following := next
		if i+1 < len(f.batch) {
			following = f.batch[i+1].Revision()
		}
		written = true
		more = following == e.Revision()
		line = f.writeChange(line[:0], e, more)
	}
	f.batch = nil
	f.moveTo(next)
	return written, more
}

func (f *watchStream) moveTo(revision uint64) {
	if revision != f.at.revision {
		f.at = position{revision: revision, cluster: f.at.cluster}
	}
}

// endBatch reports whether the watch goes on. Behind a wrapper that cannot flush it ends, because only the end delivers the lines.
func (f *watchStream) endBatch(next uint64) bool {
	f.begin()
	written, more := f.writeBatch(next)
	switch quiet := !written; {
	case quiet && time.Since(f.flushed) < progressEvery/2:
		return f.err == nil
	case quiet:
		resume := f.at
		if resume.revision == f.from.revision {
			resume.events = max(resume.events, f.from.events)
		}
		f.write(object{"type": "begin", "resume": resume.String()})
	case more: // the caller needs the whole revision, and the rest follows at once
		return f.err == nil
	}
	return f.err == nil && f.flush() == nil
}

// writeChange writes the same bytes as write would for an object. It returns its buffer for the next line.
func (f *watchStream) writeChange(line []byte, e kv.Event, more bool) []byte {
	events, resume, kind := f.c.wantsEvents(), f.at.String(), "put"
	if e.Deleted() {
		kind = "delete"
	}
	if events {
		line = append(line, "data: "...)
	}
	line = append(line, `{"kv":`...)
	small := len(e.KV.Key)+len(e.KV.Value) < smallResponseBytes
	if small {
		line = append(line, f.cache.encode(e.KV)...)
	}
	head := len(line)
	line = fmt.Appendf(line, `,"more":%t,"resume":"%s","type":"%s"}`+"\n", more, resume, kind)
	if events {
		line = fmt.Appendf(line, "id: %s\n\n", resume)
	}
	if small {
		_, f.err = f.c.Write(line)
	} else {
		f.err = f.sendLarge(line[:head], e.KV, line[head:])
	}
	return line
}

func (f *watchStream) sendLarge(head []byte, k kv.KV, tail []byte) error {
	from := f.c.responses.eventOrigin(k)
	body := f.c.load(from)
	if body == nil {
		return context.Canceled // the caller has left
	}
	return f.c.send(encoded{head: head, body: body, origin: from, tail: tail})
}

func (f *watchStream) fail(err error) {
	_, fault := describe(err)
	f.write(object{"type": "error", "error": fault.Error, "code": fault.Code})
}

func (f *watchStream) write(line object) {
	text := marshal(line) // JSON escapes each line break
	if f.c.wantsEvents() {
		text = fmt.Appendf(nil, "data: %s\n", text)
		if resume, ok := line["resume"]; ok {
			text = fmt.Appendf(text, "id: %s\n", resume)
		}
	}
	if f.err == nil {
		_, f.err = f.c.Write(append(text, '\n'))
	}
}

func (f *watchStream) flush() error {
	f.flushed = time.Now()
	f.c.limitWrite()
	defer f.c.unlimitWrite()
	return http.NewResponseController(f.c.w).Flush()
}
