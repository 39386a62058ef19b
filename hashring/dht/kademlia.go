package dht

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/coterie-go/coterie"
)

// alpha is the number of parallel requests of a lookup. Unlike in the paper, it also holds for the last requests.
const alpha = 3

// Kademlia measures distance by XOR, and learns contacts from all messages. It prefers old contacts:
// a full bucket takes a new contact only if its oldest one does not answer. With a Size of 1, crashes easily divide the network.
type Kademlia struct {
	peer

	buckets [64][]contact // by the length of the prefix shared with this node; the contact that was silent longest is first
}

// NewKademlia returns a node whose first contacts are the nodes of Config.Bootstrap.
func NewKademlia(cfg Config) (*Kademlia, error) {
	k := new(Kademlia)
	if err := k.init(cfg, k, 'K', 20); err != nil {
		return nil, err
	}
	for _, c := range k.bootstrap {
		k.insert(c)
	}
	return k, nil
}

// Closest returns the Size contacts of this node that are closest to a key, in order. It sends no message.
func (k *Kademlia) Closest(key Key) []coterie.NodeID { return names(k.closest(key)) }

// closest reads the buckets in the order of their distance. A bucket is closer than all later ones if its bit differs from the key's bit.
func (k *Kademlia) closest(key Key) []contact {
	found := make([]contact, 0, 2*k.cfg.Size)
	for differ, left := uint64(key^k.self.place), ^uint64(0); left != 0 && len(found) < k.cfg.Size; {
		i := bits.LeadingZeros64(differ & left)
		if i == 64 {
			i = 63 - bits.TrailingZeros64(left)
		}
		found, left = append(found, k.buckets[i]...), left&^(1<<(63-i))
	}
	return nearest(found, k.cfg.Size, func(place Key) Key { return place ^ key })
}

func (k *Kademlia) maxContacts() int { return k.cfg.Size }

func (k *Kademlia) bucket(c contact) *[]contact {
	return &k.buckets[min(shared(c.place, k.self.place), 63)]
}

func (k *Kademlia) lost(c contact) { *k.bucket(c) = remove(*k.bucket(c), c) }

// insert makes c the newest contact of its bucket, unless the bucket is full.
func (k *Kademlia) insert(c contact) (full bool) {
	k.lost(c)
	bucket := k.bucket(c)
	if full = len(*bucket) == k.cfg.Size; !full && c != k.self {
		*bucket = append(*bucket, c)
	}
	return full
}

func (k *Kademlia) heard(c contact) {
	if k.insert(c) {
		k.ping((*k.bucket(c))[0], func() { k.insert(c) })
	}
}

func (k *Kademlia) ping(c contact, silent func()) {
	k.probe(c, message{kind: ping}, func(m *message) {
		if m == nil {
			silent()
		} else {
			k.insert(c)
		}
	})
}

func (k *Kademlia) serve(from contact, m *message) message {
	if m.kind != find {
		k.insert(from) // A ping must cause no ping, or they would never end.
		return message{}
	}
	defer k.heard(from)
	return message{contacts: k.closest(m.key)}
}

func (k *Kademlia) join(via contact, done func()) {
	k.ask(via, message{kind: ping}, func(m *message) {
		if m == nil {
			done()
			return
		}
		k.joined = true // The search makes this node known, so it must answer from now on.
		k.search(k.self.place, []contact{via}, func([]contact, int) { done() })
	})
}

func (k *Kademlia) check() {
	if len(k.closest(0)) == 0 {
		k.rejoin()
	}
}

// refresh looks up the node's own place, and a random key of every bucket up to the closest contact.
// From each result it searches its way back: k close nodes that know only each other would never find their other neighbours.
// It also pings all contacts, because a dead contact displaces a live one in responses.
func (k *Kademlia) refresh() (steps []func(func())) {
	keys := []Key{k.self.place}
	for i, bucket := range k.buckets {
		for _, c := range bucket {
			k.ping(c, func() {})
		}
		for len(bucket) > 0 && len(keys)-1 <= i {
			keys = append(keys, k.self.place^Key(k.random.Uint64()|1<<63)>>(len(keys)-1))
		}
	}
	for _, key := range keys {
		steps = append(steps, func(done func()) {
			k.lookup(key, func(found []contact, _ int) {
				k.search(k.self.place, found[:min(len(found), 1)], func([]contact, int) { done() })
			})
		})
	}
	return steps
}

func (k *Kademlia) lookup(key Key, done result) {
	k.search(key, append(slices.Concat(k.buckets[:]...), k.self), done)
}

// candidate is a node that a search has heard of.
type candidate struct {
	contact

	hops            int
	asked, answered bool
}

// search is one lookup of Kademlia.
type search struct {
	node        *Kademlia
	key         Key
	candidates  []*candidate // closest first, without the silent nodes
	seen        map[Key]bool
	asked, open int
	done        result // nil after the end
}

func (k *Kademlia) search(key Key, first []contact, done result) {
	s := &search{node: k, key: key, seen: map[Key]bool{}, done: done}
	s.add(first, 1)
	s.advance()
}

func (s *search) add(contacts []contact, hops int) {
	for _, c := range contacts {
		if s.seen[c.place] {
			continue
		}
		next := &candidate{contact: c, hops: hops}
		if c == s.node.self {
			next = &candidate{contact: c, asked: true, answered: true}
		}
		i, _ := slices.BinarySearchFunc(s.candidates, c.place^s.key, func(n *candidate, d Key) int { return cmp.Compare(n.place^s.key, d) })
		s.candidates, s.seen[c.place] = slices.Insert(s.candidates, i, next), true
	}
}

// advance asks more nodes. The search ends when the k closest candidates have answered.
func (s *search) advance() {
	var answered []contact
	closest, hops, done := s.candidates[:min(len(s.candidates), s.node.cfg.Size)], 0, s.done
	for _, c := range closest {
		if c.answered {
			answered, hops = append(answered, c.contact), max(hops, c.hops)
		} else if !c.asked && s.open < alpha && s.asked < maxRequests {
			s.ask(c)
		}
	}
	if len(answered) == len(closest) {
		s.done = nil
		done(answered, hops)
	} else if s.open == 0 {
		done(nil, 0)
	}
}

func (s *search) ask(c *candidate) {
	c.asked, s.asked, s.open = true, s.asked+1, s.open+1
	s.node.ask(c.contact, message{kind: find, key: s.key}, func(m *message) {
		if c.answered = m != nil; c.answered {
			s.node.heard(c.contact)
			s.add(m.contacts, c.hops+1)
		} else {
			s.candidates = slices.DeleteFunc(s.candidates, func(other *candidate) bool { return other == c })
		}
		if s.open--; s.done != nil {
			s.advance()
		}
	})
}
