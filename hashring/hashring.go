package hashring

import (
	"iter"

	"github.com/cespare/xxhash/v2"
)

// Locator is the interface of every scheme. It is safe for concurrent use. Readers see the nodes before or after a
// change, and writers wait for each other. Locate and LocateHash take no lock and do not allocate.
//
// Without nodes Locate and LocateHash return the zero N, and LocateN returns no nodes.
type Locator[N comparable] interface {
	// Locate returns the node that owns a key.
	Locate(key string) N
	// LocateHash is Locate for a key's 64-bit hash. The hash must be well mixed; use [Hash].
	LocateHash(hash uint64) N
	// LocateN returns n distinct nodes for a key in order of preference, the owner first. It returns all nodes if there
	// are fewer than n, and none if n < 1. The first k of LocateN(key, n) are LocateN(key, k). If Config.Domains is
	// set, the nodes are spread over as many of the outermost failure domains as possible, then over the inner domains.
	LocateN(key string, n int) []N
	// Order yields all nodes in a key's order of preference. It ignores failure domains.
	Order(hash uint64) iter.Seq[N]
	// Add adds all given nodes, or none if it returns an error. Their weights come from Config.Weight, or are 1.
	Add(nodes ...N) error
	// Remove removes all given nodes, or none if it returns an error.
	Remove(nodes ...N) error
	// SetWeight sets a node's weight, which determines its share of the keys. Anchor and Jump accept only 1.
	// The weight is lost when the node is removed. For nodes that leave and return, use Config.Weight.
	SetWeight(node N, weight float64) error
	// Weight returns a node's weight, or 0 for an unknown node.
	Weight(node N) float64
	// Domains returns a node's failure domains, outermost first; nil without Config.Domains.
	Domains(node N) []string
	// Nodes yields all nodes.
	Nodes() iter.Seq[N]
	// Len returns the number of nodes.
	Len() int
}

// Config sets the names of nodes and the size of a scheme. The zero value is right for nodes of a string or integer
// type, and for nodes with a String method.
type Config[N comparable] struct {
	// Name returns the name of a node. The placement depends only on the names, so two nodes must not share
	// one. Default: the string itself, String(), or the number in decimal.
	Name func(N) string
	// Parse is the inverse of Name, for UnmarshalBinary. Default for string types: the name itself.
	Parse func(string) (N, error)
	// Domains returns a node's failure domains, outermost first: {"zone-a", "rack-3"}. It is called once,
	// when the node is added. Default nil: LocateN ignores failure domains.
	Domains func(N) []string
	// Weight returns a node's weight, which determines its share of the keys. It is called once, when a
	// constructor, Add or Set adds the node. It must depend only on the node, and be the same in all
	// processes. Default nil: each new node has weight 1.
	//
	//   - For a result outside MinWeight to MaxWeight, such as 0, the call returns ErrWeight and changes no
	//     node.
	//   - SetWeight overrides the result in one Locator, until the node is removed or Set replaces it by
	//     another value.
	//   - UnmarshalBinary takes the weights from the encoded state.
	//   - Anchor and Jump have no weights, so their constructors reject this field with ErrWeight.
	Weight func(N) float64

	Partitions   int // the number of partitions of a Table, a power of two; default 262,144
	Replicas     int // the number of nodes that a Table stores per partition (replication factor); default 3
	VirtualNodes int // the number of points on a Ring for a node of weight 1; default 256
	TableSize    int // the size of a Maglev's table, a prime; default 65,537
	// Capacity is the number of nodes that an Anchor holds before it grows. Default the initial number of
	// nodes.
	Capacity int

	hashName func(string) uint64 // tests force collisions by it
}

// Hash returns the hash that Locate uses for a key: 64-bit xxHash.
func Hash(key string) uint64 { return xxhash.Sum64String(key) }

// New returns a Table, the default scheme.
func New[N comparable](cfg Config[N], nodes ...N) (*Table[N], error) { return NewTable(cfg, nodes...) }
