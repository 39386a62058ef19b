package raft

import (
	"slices"

	"github.com/coterie-go/coterie"
)

// configuration is a Membership and the index of its entry.
type configuration struct {
	index uint64
	Membership
}

// configLog holds the configuration entries of the log. A node uses the newest one, committed or not (§6), or the configuration
// of the base if there is none. After a change of logged or of the base, useNewest restores that rule.
type configLog struct {
	configuration                 // the configuration in use
	logged        []configuration // the configurations after the base, oldest first
	arrivals      arrivals
}

// useNewest takes the newest configuration, committed or not. See storeEntries for the two leaders that an older one allows.
func (l *configLog) useNewest(b *base) {
	l.configuration = configuration{b.index, b.members}
	if n := len(l.logged); n > 0 {
		l.configuration = l.logged[n-1]
	}
}

// push adds a configuration that the log has got.
func (l *configLog) push(b *base, conf configuration) {
	l.arrivals.note(l.at(b, conf.index), conf.Membership)
	l.logged = append(l.logged, conf)
}

// forgetMoves is for a received snapshot, which hides how the members have got their addresses.
func (l *configLog) forgetMoves() { l.arrivals = nil }

// truncate removes the configurations after the entry last.
//
// Suppose that a deposed leader's change stayed in use after its entry was replaced. This node would count majorities of members that
// the cluster never had, and could become a second leader.
func (l *configLog) truncate(last uint64) {
	for len(l.logged) > 0 && l.logged[len(l.logged)-1].index > last {
		l.logged = l.logged[:len(l.logged)-1]
	}
}

// compact removes the configurations that a snapshot through an index covers. A later configuration must stay, see storeEntries.
func (l *configLog) compact(through uint64) {
	for len(l.logged) > 0 && l.logged[0].index <= through {
		l.logged = l.logged[1:]
	}
}

// at returns the members at an index of the log, from the base on.
//
// Suppose that a snapshot of entry 5 stored the members of entry 7. They would stay in use if entry 7 were replaced.
// Their majority could then elect a second leader.
func (l *configLog) at(b *base, index uint64) Membership {
	members := b.members
	for _, conf := range l.logged {
		if conf.index <= index {
			members = conf.Membership
		}
	}
	return members
}

// previous returns the members before the newest configuration entry.
func (l *configLog) previous(b *base) Membership {
	if n := len(l.logged); n > 1 {
		return l.logged[n-2].Membership
	}
	return b.members
}

// hadWitness reports whether a configuration after the base lists the node as a witness. See lacksCommands for the danger.
func (l *configLog) hadWitness(id coterie.NodeID) bool {
	return slices.ContainsFunc(l.logged, func(conf configuration) bool { return conf.isWitness(id) })
}
