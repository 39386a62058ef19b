// Package registry lets services find each other. A process registers an [Instance], and other processes find or watch
// the healthy instances of a service. [Servers] connects a registry to an rpc.Client.
//
// Choose the form of [Registry] by the parts that you already run:
//
//	New                    gossip over a membership.Group, without a server; up to some thousands of instances
//	consensus/kv/catalog   a replicated store; also aliases, delegation and worker numbers
//	NewDNS                 SRV, A and AAAA records that another system maintains; read-only
//	NewFixed               a list from a file or a test; read-only
//
// Do not use a registry to choose the only writer of some data, because its lists may be out of date. Use lock/leased for
// that. There is no DNS server and no agent for programs in other languages.
//
// # Guarantees
//
//   - An instance stays registered until its process closes it or dies, or until an operator removes it.
//   - The process of an instance runs its health [Check]. So a dead host does not stay healthy: its entry ends with it.
//   - A removed instance stays removed until its process registers it again, also if that process was cut off.
//   - A newer registration of an id replaces the older registration. The end of the older one does not affect it.
//   - A watch yields a full list first, then a full list after changes. A slow reader skips lists, but no goodbye.
//   - A malformed instance is skipped and counted, and hides no other instance.
//
// All processes are trusted: each may register under any name.
//
// # Limits
//
// Names and ids are UTF-8 of at most 255 bytes. The attributes of an instance have 16 KiB by default. Each list of a
// watch costs time in proportion to the instances of the service.
//
// To adapt another system, implement Registry with a [Table] for the reads and a [Registrar] for the writes.
package registry
