package paxos

import "github.com/coterie-go/coterie/internal/replica"

// allKnowRenewals reports whether no member runs release 3 or earlier. Such a node would keep its ballot at a renewal,
// with the failure that ballotSurvivesRenewal describes.
func (i *identity) allKnowRenewals() bool { return len(i.peers.Without(replica.Current.Name)) == 0 }
