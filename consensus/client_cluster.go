package consensus

import (
	"maps"
	"slices"

	"github.com/coterie-go/coterie"
)

// sighting is the response of one address to a request for its status.
type sighting struct {
	cluster   uint64 // 0 if the replica knows none
	unchecked bool   // the server is of release 7: it names no cluster, and serves each request
	led       bool   // the replica knows a leader
}

// sightings holds the responses of one census, by address.
type sightings map[coterie.NodeID]sighting

func (s sightings) count(is func(sighting) bool) (n int) {
	for _, each := range s {
		if is(each) {
			n++
		}
	}
	return n
}

// plurality returns the cluster at most addresses, and its lead over the next cluster. The lead is 0 if there is no such cluster.
func (s sightings) plurality() (cluster uint64, lead int) {
	votes := map[uint64]int{}
	for _, each := range s {
		if each.cluster != 0 {
			votes[each.cluster]++
		}
	}
	first, second := 0, 0
	for candidate, n := range votes {
		if n > first {
			cluster = candidate
			second = first
			first = n
		} else {
			second = max(second, n)
		}
	}
	return cluster, first - second
}

// clusterChoice is the cluster of a Client, and the evidence for a later change. It does no I/O, and is not safe for concurrent use.
type clusterChoice struct {
	addresses int    // the number of the Client's addresses
	cluster   uint64 // 0 until one is chosen
	// provisional says that the servers of release 7 could have outvoted the cluster. Their upgrade may show that they do.
	provisional bool

	homes   map[coterie.NodeID]bool   // the addresses at which the cluster has responded
	rivals  map[coterie.NodeID]uint64 // for an address, the last other cluster that has responded while this cluster had a leader
	foreign map[coterie.NodeID]uint64 // the addresses whose last response named another cluster
}

// decide takes the responses of a census. For the first choice they may be incomplete, if the others cannot outvote them.
func (c *clusterChoice) decide(seen sightings) {
	best, lead := seen.plurality()
	majority := seen.count(func(s sighting) bool { return s.cluster == best }) > c.addresses/2
	switch {
	case lead == 0:
	case c.cluster == 0:
		c.choose(best)
		c.provisional = seen.count(func(s sighting) bool { return s.unchecked }) >= lead
	case c.provisional && majority, best != c.cluster && c.isReplacedBy(best, majority, seen):
		c.choose(best)
		c.provisional = false
	}
	if c.cluster != 0 {
		c.remember(seen)
	}
}

func (c *clusterChoice) choose(cluster uint64) {
	if cluster != c.cluster {
		c.cluster = cluster
		c.homes = map[coterie.NodeID]bool{}
		c.rivals = map[coterie.NodeID]uint64{}
		c.foreign = map[coterie.NodeID]uint64{}
	}
}

// isReplacedBy reports whether another cluster has taken the place of the chosen cluster, as after a restore.
//
// Suppose that one address leads to another cluster, and all true replicas restart. Only that cluster responds then.
func (c *clusterChoice) isReplacedBy(other uint64, majority bool, seen sightings) bool {
	if c.isLed(seen) {
		return false
	}
	moved := false
	for node := range c.homes {
		moved = moved || seen[node].cluster == other
	}
	// A cluster that has run beside the chosen cluster is seldom its successor, so it needs both signs.
	if slices.Contains(slices.Collect(maps.Values(c.rivals)), other) {
		return moved && majority
	}
	return moved || majority
}

// confirmed reports whether the chosen cluster has responded at most of the addresses.
func (c *clusterChoice) confirmed() bool { return len(c.homes) > c.addresses/2 }

// isLed reports whether the chosen cluster has shown a leader.
func (c *clusterChoice) isLed(seen sightings) bool {
	return seen.count(func(s sighting) bool { return s.cluster == c.cluster && s.led }) > 0
}

func (c *clusterChoice) remember(seen sightings) {
	led := c.isLed(seen)
	for node, s := range seen {
		delete(c.foreign, node)
		if s.cluster == c.cluster {
			c.homes[node] = true
		} else if s.cluster != 0 {
			c.foreign[node] = s.cluster
			if led {
				c.rivals[node] = s.cluster
			}
		}
	}
}

// noteServed takes an address that has served a request for a cluster. It may have been down at each census.
func (c *clusterChoice) noteServed(node coterie.NodeID, cluster uint64) {
	if cluster != 0 && cluster == c.cluster {
		c.homes[node] = true
	}
}

// serves reports whether an address with this response would serve the Client.
func (c *clusterChoice) serves(s sighting) bool { return s.unchecked || s.cluster == c.cluster }
