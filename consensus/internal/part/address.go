package part

import "time"

// Untried reports whether a member moves to an address that only a trial can confirm. The member's responses so far say nothing on
// that address. The address in the leader's Config needs no trial, and neither does the first address of a member.
func Untried(current, next, configured string) bool {
	return current != "" && next != current && next != configured
}

// Outlast keeps the leader in its place until one timeout after the end of a trial of addresses. It can then still reach its
// quorum at the previous addresses. Reads and the lease do not rest on this.
func (c *Contact) Outlast(trialEnd Instant, timeout time.Duration) {
	c.Until = max(c.Until, trialEnd+timeout)
}
