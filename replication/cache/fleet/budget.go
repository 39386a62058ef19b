package fleet

// keyShare is the fraction of the limits that one key can take from the other keys: a sixteenth.
const keyShare = 16

// usage counts requests and their bytes.
type usage struct{ count, bytes int }

func (u usage) plus(v usage, times int) usage {
	return usage{u.count + times*v.count, u.bytes + times*v.bytes}
}

func (u usage) below(limit usage) bool { return u.count < limit.count && u.bytes < limit.bytes }

func (u usage) beyond(limit usage) usage {
	return usage{max(u.count-limit.count, 0), max(u.bytes-limit.bytes, 0)}
}

// account is the reads or the writes of one key.
type account struct {
	key   string
	reads bool
}

// budget bounds the open calls of a node, or the requests that wait at a home. A slow key may fill the limit, but only its
// share counts against the other keys. The total stays within twice the limit. The zero value is empty.
type budget struct {
	total    usage
	surplus  usage // the part of total by which accounts exceed their share
	accounts map[account]usage
}

func shareOfKey() usage { return usage{maxPending / keyShare, maxPendingBytes / keyShare} }

func (b *budget) admits(m *message) bool {
	limit := usage{maxPending, maxPendingBytes}
	return b.total.below(limit) || b.accounts[account{m.key, m.kind.reads()}].below(shareOfKey()) &&
		b.total.plus(b.surplus, -1).below(limit) && b.total.below(limit.plus(limit, 1))
}

// add counts a request with the sign 1, and releases it with -1.
func (b *budget) add(m *message, sign int) {
	if b.accounts == nil {
		b.accounts = map[account]usage{}
	}
	a, request := account{m.key, m.kind.reads()}, usage{1, m.size()}
	before := b.accounts[a]
	after := before.plus(request, sign)
	b.total = b.total.plus(request, sign)
	b.surplus = b.surplus.plus(before.beyond(shareOfKey()), -1).plus(after.beyond(shareOfKey()), 1)
	if after.count == 0 {
		delete(b.accounts, a)
	} else {
		b.accounts[a] = after
	}
}
