package greeting

import (
	"strconv"

	"github.com/coterie-go/coterie"
)

// Version is the number in each handshake: the newest release whose messages, records and rules the sender knows.
// Raise it with a release that adds any of them, and use the addition only when all members announce that number.
// All handshakes from before this numbering have the Version 1.
const Version = 8

// oldestRelease is the oldest release that works beside this one.
const oldestRelease = 7

const nodeName = "coterie.release"

// AsNode returns the setting that tells a Node from a bare Core. It promises that the sender joins fragments and serves forwarded
// calls. Release 7 uses these abilities only if the value is 7 or more.
func AsNode() Setting { return Least(nodeName, Version) }

// TooOldError says that a peer runs a release that does not work beside this one.
type TooOldError struct {
	Peer    coterie.NodeID
	Release string // as exact as the handshake shows it
}

// Error names the remedy.
func (e *TooOldError) Error() string {
	return string(e.Peer) + " runs release " + e.Release + ", which is too old for this node: " +
		"upgrade all nodes to release 7 first, or stop all nodes and upgrade them together"
}

// checkRelease rejects a peer whose handshake shows that it is too old, and a bare Core among Nodes.
// Such a peer would drop fragments, or would ignore entries that change the state of the others.
//
// A protocol without [AsNode] learns only whether the peer has a Gate.
func (cfg *Config) checkRelease(peer coterie.NodeID, ours, theirs *Handshake) error {
	_, weHaveGate := ours.Setting(statusName)
	_, peerHasGate := theirs.Setting(statusName)
	_, weAreNode := ours.Setting(nodeName)
	announced, peerIsNode := theirs.Setting(nodeName)
	switch {
	case weHaveGate && !peerHasGate:
		return &TooOldError{peer, "2"}
	case peerIsNode && announced.Limit == 4: // the next release announced the same number
		return &TooOldError{peer, "4 or 5"}
	case peerIsNode && announced.Limit < oldestRelease:
		return &TooOldError{peer, strconv.FormatUint(announced.Limit, 10)}
	case peerIsNode || !weAreNode:
		return nil
	case theirs.Version == 1:
		return &TooOldError{peer, "3, or a bare Core"}
	}
	return &MismatchError{"the runtime", cfg.ID, peer, "a Node", "a bare Core", "start all members by Start"}
}
