package centralized

import (
	"maps"
	"math"
	"slices"
	"time"
)

// desk is the coordinator's state in one epoch.
type desk struct {
	epoch     uint64
	open      bool       // it grants
	entries   uint64     // granted in this epoch: the low part of the newest token
	followers []follower // by place
	names     map[string]*entry
	waited    map[string]*entry // names that are held while others wait for them
	resend
}

// resend is when to send something again.
type resend struct {
	pause time.Duration
	at    time.Time
}

// follower is the coordinator's state for one node.
type follower struct {
	answered bool      // has promised, and reported all it held
	void     bool      // its holdings from earlier epochs are given up, and it has not confirmed that yet
	from     string    // where its report goes on
	asked    time.Time // when its promise was first asked for; zero if none is outstanding
	heard    time.Time // when it last answered
	number   uint64    // the highest of its requests heard of
}

// entry is a name with a holder or a waiter.
type entry struct {
	name   string
	holder int    // the holder's index in peers, or nobody
	number uint64 // the number of the holder's request
	token  uint64
	queue  []waiter // first come, first served

	// While others wait:
	resend           // the schedule for repeating the grant
	asked  time.Time // when the coordinator began to ask whether the holder is up, which may have answered since; else zero
}

type waiter struct {
	place  int
	number uint64
}

func newDesk(epoch uint64, n int) *desk {
	return &desk{epoch: epoch, followers: make([]follower, n), names: map[string]*entry{}, waited: map[string]*entry{}}
}

// inherit copies the waiting requests and the silent nodes from the previous epoch.
func (d *desk) inherit(old *desk) {
	for i, p := range old.followers {
		d.followers[i] = follower{void: p.void, number: p.number}
		if !p.answered {
			d.followers[i].asked = p.asked
		}
	}
	for _, e := range old.names {
		if len(e.queue) > 0 {
			d.entry(e.name).queue = e.queue
		}
		if old.waited[e.name] == nil || !old.silent(e) {
			continue
		}
		if p := &d.followers[e.holder]; p.asked.IsZero() || e.asked.Before(p.asked) {
			p.asked = e.asked
		}
	}
}

// entry finds a name, or makes it.
func (d *desk) entry(name string) *entry {
	e := d.names[name]
	if e == nil {
		e = &entry{name: name, holder: nobody}
		d.names[name] = e
	}
	return e
}

// free takes a name from its holder.
func (d *desk) free(e *entry) {
	e.holder, e.number, e.token = nobody, 0, 0
	delete(d.waited, e.name)
}

// leave takes a node's request up to a number off the queue of a name, and reports whether one with a higher number is
// in it.
func (e *entry) leave(place int, number uint64) (newer bool) {
	e.queue = slices.DeleteFunc(e.queue, func(w waiter) bool {
		newer = newer || w.place == place && w.number > number
		return w.place == place && w.number <= number
	})
	return newer
}

// drop ends a node's holdings from earlier epochs, and removes its waiting requests.
func (d *desk) drop(place int) {
	for _, e := range d.names {
		if e.holder == place && e.token>>entryBits < d.epoch {
			d.free(e)
		}
		e.leave(place, math.MaxUint64)
	}
}

// hear records that a node has answered the coordinator. Requests and releases do not count: a node that cannot receive
// sends them too, and would keep a name forever whose grant it never gets.
func (d *desk) hear(now time.Time, place int) {
	p := &d.followers[place]
	p.asked, p.heard = time.Time{}, now
}

// restarted reports whether the number of a request shows a new incarnation of a node. If so, it ends the holdings and
// requests of earlier incarnations.
func (d *desk) restarted(place int, number uint64) bool {
	p := &d.followers[place]
	restarted := p.number > 0 && number>>requestBits > p.number>>requestBits
	p.number = max(p.number, number)
	if !restarted {
		return false
	}
	before := number >> requestBits << requestBits
	for _, e := range d.names {
		e.leave(place, before)
		if e.holder == place && e.number <= before {
			d.free(e)
		}
	}
	return true
}

// silent reports whether the holder of a name was asked, and not heard since.
func (d *desk) silent(e *entry) bool {
	return !e.asked.IsZero() && !d.followers[e.holder].heard.After(e.asked)
}

// adopt records that a node reports to hold a name. If two nodes report the same name, the holder of the lower token
// was overtaken while it could not be reached. It counts as silent, so that the coordinator informs it.
func (d *desk) adopt(place int, h holding) {
	e := d.entry(h.name)
	switch {
	case e.holder == nobody || e.holder == place:
	case e.token > h.token:
		d.giveUp(place)
		return
	default:
		d.giveUp(e.holder)
	}
	e.holder, e.number, e.token = place, h.number, h.token
}

// giveUp ends all that a node holds from earlier epochs. The coordinator repeats this to the node until the node
// confirms it.
func (d *desk) giveUp(place int) {
	d.followers[place].void, d.followers[place].answered = true, false
	d.drop(place)
}

// sorted are entries in the order of their names.
func sorted(entries map[string]*entry) []*entry {
	list := make([]*entry, 0, len(entries))
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		list = append(list, entries[name])
	}
	return list
}
