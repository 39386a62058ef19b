// Package txnid spells the IDs that the commit protocols give to transactions.
package txnid

import (
	"strconv"

	"github.com/coterie-go/coterie"
	"github.com/coterie-go/coterie/txn"
)

// Make names a transaction: "node/epoch/seq". The epoch counts the node's starts and is durable before it is used.
func Make(node coterie.NodeID, epoch, seq uint64) txn.ID {
	b := append(make([]byte, 0, len(node)+16), node...)
	b = strconv.AppendUint(append(b, '/'), epoch, 10)
	return txn.ID(strconv.AppendUint(append(b, '/'), seq, 10))
}

// Parse returns the arguments of Make. It reports false for an ID that Make cannot return.
func Parse(id txn.ID) (node coterie.NodeID, epoch, seq uint64, ok bool) {
	rest, seq, ok := cutNumber(string(id))
	if ok {
		rest, epoch, ok = cutNumber(rest)
	}
	if !ok || rest == "" {
		return "", 0, 0, false
	}
	return coterie.NodeID(rest), epoch, seq, true
}

// cutNumber cuts a slash and a number from the end of s. It rejects leading zeros, so that an ID has one spelling.
func cutNumber(s string) (rest string, n uint64, ok bool) {
	const largest = "18446744073709551615"
	i := len(s) - 1
	for unit := uint64(1); i >= 0 && s[i]-'0' <= 9; i, unit = i-1, 10*unit {
		n += unit * uint64(s[i]-'0')
	}
	digits := s[i+1:]
	if i < 0 || s[i] != '/' || digits == "" || digits[0] == '0' && len(digits) > 1 {
		return "", 0, false
	}
	return s[:i], n, len(digits) < len(largest) || len(digits) == len(largest) && digits <= largest
}
