package merkle

import (
	"iter"

	"github.com/coterie-go/coterie/internal/valid"
	"github.com/coterie-go/coterie/internal/wire"
)

// Config describes how a tree computes its digests. Replicas that are compared must have the same Config. The zero value
// is right if no client is malicious.
type Config struct {
	Hash Hash // default XXHash
	// Secret is the key for SHA256. Only the replicas may know it. Without a secret, SHA256 protects no
	// better than XXHash against a client that chooses many keys.
	Secret []byte
}

func (c Config) validate() error {
	v := valid.New("merkle: Config.")
	v.Refuse(c.Hash > SHA256, "Hash %d is unknown", c.Hash)
	v.Refuse(c.Hash != SHA256 && len(c.Secret) > 0, "Secret is for SHA256, Config.Hash is %v", c.Hash)
	return v.Err()
}

// Tree holds keys, each with the digest of its version, and the fingerprint of every subtree. It keeps the keys
// (strings share their bytes with the caller's) but not the versions, which stay in your store.
//
// Keys are ordered by their places, which are hashes. The tree is a trie over the places, with inner nodes of 16
// children and pages of at most 64 keys. Its depth is logarithmic in its size. A page is longer only if keys were
// chosen to share a place. Invariants, held between calls:
//   - the fingerprint of a branch is the sum of the fingerprints below it
//   - the keys of a page are sorted by place, then by key, and share the prefix of their page
//   - a page has more than 64 keys only if all bits are used up, an inner node at least 16
//   - the sketch matches the keys
//
// A Tree is not safe for concurrent use. A loop over [Tree.All], [Diff] or [Exchange.Differences] may set and delete keys, as
// with a Go map. An assigned copy is the same tree.
type Tree struct {
	_       [0]func() // == would compare addresses
	hasher  hasher
	content *content // nil in the zero value
}

// content is the part of a Tree that changes. All copies of the Tree share it.
type content struct {
	root    branch
	sketch  sketch
	changes uint64 // counts the changes of keys, for the running iterators
}

// noContent stands for the content of a zero Tree. It never changes.
var noContent content

func (t *Tree) root() *branch { return &t.read().root }

func (t *Tree) sketch() *sketch { return &t.read().sketch }

func (t *Tree) changes() uint64 { return t.read().changes }

func (t *Tree) read() *content {
	if t.content == nil {
		return &noContent
	}
	return t.content
}

// all is every place.
var all = span{0, places}

// New returns an empty tree. The error names the invalid Config field.
func New(cfg Config) (*Tree, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Tree{hasher: newHasher(cfg), content: new(content)}, nil
}

// Set adds a key, or updates its version, in O(log n). A version is any bytes that differ when the values do: a
// version vector, a time, a hash, or the value itself. Two replicas that hold the same value must give the same bytes.
func (t *Tree) Set(key string, version []byte) {
	place, digest := t.hasher.both(key, version)
	t.set(item{place, digest, key})
}

func (t *Tree) set(it item) {
	if t.content == nil {
		t.content = new(content)
	}
	var path [levels + 1]*branch
	b, level := t.descend(it.place, &path)
	at, found := find(b.items, it.place, it.key)
	change := one(it.place, it.digest)
	check := checkOf(it.place, it.digest)
	if found {
		old := b.items[at].digest
		if old == it.digest {
			return
		}
		change = change.minus(one(it.place, old))
		check -= checkOf(it.place, old)
		b.items[at].digest = it.digest
	} else {
		b.insert(at, it)
	}
	t.add(path[:level+1], it.place, change, check)
	b.split(level)
}

// Delete removes a key, and reports whether it was there. A tree has no tombstones. If a deleted key must not come back
// from a replica that still has it, Set it to a version that marks the deletion. Delete it once all replicas have that
// version.
func (t *Tree) Delete(key string) bool {
	place := t.hasher.place(key)
	var path [levels + 1]*branch
	b, level := t.descend(place, &path)
	at, found := find(b.items, place, key)
	if !found {
		return false
	}
	digest := b.items[at].digest
	b.remove(at)
	t.add(path[:level+1], place, Fingerprint{}.minus(one(place, digest)), -checkOf(place, digest))
	for _, b := range path[:level] {
		if b.sum.Count < minNode {
			b.join()
			break
		}
	}
	return true
}

// descend returns the page of a place and its level, and fills in the path to it.
func (t *Tree) descend(place uint64, path *[levels + 1]*branch) (page *branch, level int) {
	b := t.root()
	for ; b.node != nil; level++ {
		path[level] = b
		b = b.node.child(place, level)
	}
	path[level] = b
	return b, level
}

// add brings the fingerprints of a path, and the sketch, up to date.
func (t *Tree) add(path []*branch, place uint64, change Fingerprint, check uint64) {
	for _, b := range path {
		b.sum = b.sum.plus(change)
	}
	t.content.sketch.add(place, change, check)
	t.content.changes++
}

// Get returns the digest of a key; ok is false if the key is missing.
func (t *Tree) Get(key string) (digest Digest, ok bool) {
	place := t.hasher.place(key)
	var path [levels + 1]*branch
	b, _ := t.descend(place, &path)
	at, found := find(b.items, place, key)
	if !found {
		return 0, false
	}
	return b.items[at].digest, true
}

// Digest returns the digest that Set would give a key, to compare with Get's.
func (t *Tree) Digest(key string, version []byte) Digest {
	_, digest := t.hasher.both(key, version)
	return digest
}

// Len returns the number of keys.
func (t *Tree) Len() int { return t.root().sum.Count }

// Root returns the fingerprint of all keys. Two trees with the same Config and equal roots have equal contents, except
// with a probability of about 2^-60.
func (t *Tree) Root() Fingerprint { return t.root().sum }

// Place returns a key's position in the tree's order: a hash of the key, in [0, 2^60).
func (t *Tree) Place(key string) uint64 { return t.hasher.place(key) }

// Range returns the fingerprint of the keys whose place is at least low and below high, in O(log n).
func (t *Tree) Range(low, high uint64) Fingerprint { return t.fingerprint(span{low, high}) }

func (t *Tree) fingerprint(s span) Fingerprint {
	if s = s.within(all); s.low >= s.high {
		return Fingerprint{}
	}
	return t.root().fingerprint(all, s)
}

// All yields every key and its digest, in the order of places, which looks random and is the same on every replica.
func (t *Tree) All() iter.Seq2[string, Digest] {
	return func(yield func(string, Digest) bool) {
		t.each(all, func(it item) bool { return yield(it.key, it.digest) })
	}
}

func (t *Tree) walk(s span, yield func(*item) bool) { t.root().walk(all, s, yield) }

// at returns the items of one place: seldom more than one.
func (t *Tree) at(place uint64) []item {
	var path [levels + 1]*branch
	b, _ := t.descend(place, &path)
	return within(b.items, span{place, place + 1})
}

// UnmarshalJSON accepts the empty object that encoding/json writes, and leaves t unchanged. Rebuild t before you use it.
func (t *Tree) UnmarshalJSON(text []byte) error { return wire.SkipJSON(t, text) }
