package main

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/coterie-go/coterie/membership"
)

// values names the replicated values of this version. To add one, give it a name, a channel and its own call of FollowIf.
var values = []string{"visits"}

// status is the metadata of a pod.
type status struct {
	Serves bool     `json:"serves"` // the pod has caught up, and is not stopping
	Values []string `json:"values"`
}

func encodeStatus(serves bool) []byte {
	b, _ := json.Marshal(status{serves, values}) // never fails
	return b
}

func statusOf(m membership.Member[[]byte]) (s status) {
	if m.Err == nil && len(m.Meta) == 0 { // an earlier version published no status
		return status{Serves: true, Values: []string{"visits"}}
	}
	if json.Unmarshal(m.Meta, &s) != nil { // in doubt, wait for the pod's data, and send it no calls
		return status{Values: values}
	}
	return s
}

// serves chooses the members of a ring.
func serves(m membership.Member[[]byte]) bool { return statusOf(m).Serves }

// has chooses the peers of a value. It keeps starting and stopping pods: without peers, CatchUp would return with an empty state.
func has(value string) func(membership.Member[[]byte]) bool {
	return func(m membership.Member[[]byte]) bool { return slices.Contains(statusOf(m).Values, value) }
}

// withdraw takes this pod out of all rings. The pod must serve calls until withdraw returns.
func (p *pod) withdraw(ctx context.Context) error {
	if p.withdrawn.Swap(true) {
		return nil
	}
	// Gossip can miss a member, which would then send calls until the next sync. Each repetition makes that far less likely.
	for range 3 {
		if err := p.members.Update(ctx, encodeStatus(false)); err != nil {
			return err
		}
		time.Sleep(500 * time.Millisecond)
	}
	return nil
}
