package explore

import (
	"errors"
	"maps"
	"slices"
)

// maxEquals is how many nodes act in a fixed order. The check takes time for each of their 120 permutations.
const maxEquals = 5

// errAsymmetric makes Check search again, without Model.Symmetric.
var errAsymmetric = errors.New("explore: the model is not symmetric")

// interchangeable returns the nodes to which Model.Symmetric applies. Retries go round the nodes in a fixed order,
// so no two nodes of a model with retries are interchangeable.
func (x *search) interchangeable() (nodes []int) {
	for node := range x.nodes {
		if x.symmetric && x.retries == 0 && x.cells[x.first.at[node]].fresh && len(nodes) < maxEquals {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// checkSymmetry proves that the runs which the search has left out are those that it has visited, under other names.
//
// Each run that was left out is the image of a visited run under a permutation of the nodes. So each visited effect must
// have an image that sends corresponding messages, and the invariants must accept the images of all views.
// The check takes time for the states of single nodes, and not for their combinations.
func (x *search) checkSymmetry() error {
	visited, views, ends := len(x.effects), slices.Collect(maps.Keys(x.judged)), slices.Collect(maps.Keys(x.ends))
	var to [maxNodes]int
	for node := range to {
		to[node] = node
	}
	for _, p := range permutations(x.equals)[1:] {
		for i, node := range x.equals {
			to[node] = p[i]
		}
		m := mirror{search: x, to: to, messages: map[uint32]uint32{}, images: map[uint32][]uint32{}, views: map[[2]uint32]uint32{}}
		if !m.matchFirst() || !m.matchAll(visited) || !m.accepts(views, ends) {
			return errAsymmetric
		}
	}
	return nil
}

// permutations returns all orders of a list, the given order first.
func permutations(list []int) (all [][]int) {
	if len(list) == 0 {
		return [][]int{nil}
	}
	for i, first := range list {
		for _, rest := range permutations(slices.Concat(list[:i], list[i+1:])) {
			all = append(all, append([]int{first}, rest...))
		}
	}
	return all
}

// mirror finds the images of states, messages and views under one permutation. Payloads may name nodes, so an image is
// not computed from the bytes: it is the thing that the other node produces in the same place.
type mirror struct {
	*search
	to       [maxNodes]int
	messages map[uint32]uint32
	images   map[uint32][]uint32  // the images of each local state
	views    map[[2]uint32]uint32 // by node and view
}

// matchFirst matches the first starts, or the states and messages that the script has left.
func (m *mirror) matchFirst() bool {
	w := m.first
	if m.space.begin == nil {
		for node := range m.nodes {
			if !m.match(w.opening[node].effect, w.opening[m.to[node]].effect) {
				return false
			}
		}
		return true
	}
	var sent []uint32
	for _, l := range w.letters {
		sent = append(sent, l.message)
	}
	for node := range m.nodes {
		if !m.matchLocal(m.cells[w.at[node]].local, m.cells[w.at[m.to[node]]].local) {
			return false
		}
	}
	return m.matchSent(sent, sent)
}

// matchAll gives each image of a state the images of the inputs that the state has got.
func (m *mirror) matchAll(visited int) bool {
	matched := make([]int, visited) // by effect: how many images of the state before it
	for more := true; more; {
		more = false
		for n := range matched {
			before := m.effects[n].before
			in, known := m.input(m.effects[n].in)
			for ; known && m.effects[n].crashes == nil && matched[n] < len(m.images[before]); matched[n]++ {
				if more = true; !m.match(uint32(n), m.effect(m.images[before][matched[n]], in)) {
					return false
				}
			}
		}
	}
	return true
}

// input returns the image of an input, if the images of its messages are known yet.
func (m *mirror) input(in input) (input, bool) {
	for _, message := range []*uint32{&in.first, &in.second} {
		if image, ok := m.messages[*message]; ok {
			*message = image
		} else if *message != none {
			return in, false
		}
	}
	return in, true
}

func (m *mirror) match(effect, image uint32) bool {
	a, b := &m.effects[effect], &m.effects[image]
	if a.after == none || b.after == none {
		return a.after == b.after && (a.err == nil) == (b.err == nil) && len(a.crashes) == len(b.crashes)
	}
	return len(a.crashes) == len(b.crashes) && m.matchLocal(a.after, b.after) && m.matchSent(a.sent, b.sent) &&
		slices.EqualFunc(a.interrupted, b.interrupted, m.match)
}

func (m *mirror) matchLocal(local, image uint32) bool {
	if !slices.Contains(m.images[local], image) {
		m.images[local] = append(m.images[local], image)
	}
	a, b := &m.locals[local], &m.locals[image]
	return a.syncing == b.syncing && (m.timers == 0 || a.timer == b.timer && a.late == b.late) &&
		learn(m.views, [2]uint32{uint32(a.node), a.view}, b.view)
}

// matchSent pairs the messages of each link in their order.
func (m *mirror) matchSent(sent, images []uint32) bool {
	images = slices.Clone(images)
	for _, a := range sent {
		i := slices.IndexFunc(images, func(b uint32) bool { return sender(b) == m.to[sender(a)] && receiver(b) == m.to[receiver(a)] })
		if i < 0 || !learn(m.messages, a, images[i]) || m.timers > 0 && m.mayBeLate(a) != m.mayBeLate(images[i]) {
			return false
		}
		images = slices.Delete(images, i, i+1)
	}
	return len(images) == 0
}

// learn stores an image, and reports false if the key has another image already.
func learn[K comparable](images map[K]uint32, key K, image uint32) bool {
	known, ok := images[key]
	images[key] = image
	return !ok || known == image
}

// accepts reports whether Always holds for the images of views, and Finally for the images of ends.
func (m *mirror) accepts(views, ends []state) bool {
	image := func(views state) (image state) {
		for node := range m.nodes {
			image[m.to[node]] = m.views[[2]uint32{uint32(node), views[node]}]
		}
		return image
	}
	return !slices.ContainsFunc(views, func(v state) bool { return m.judge(image(v)) != nil }) &&
		!slices.ContainsFunc(ends, func(v state) bool { v = image(v); return m.finally(v[:len(m.nodes)]) != nil })
}
