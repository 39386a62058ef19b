// Package catalog is a service registry in a replicated kv store. It implements [registry.Registry].
//
// Use it if you run consensus/kv, or need aliases, delegation to other clusters, or worker numbers. If registration must
// work without a majority of servers, use the gossip of package membership/registry.
//
// Names are paths, such as "shop/eu/orders". [Catalog.Alias] makes a name stand for another name. [Catalog.Delegate] hands
// a subtree to another cluster. [Catalog.Worker] leases a small unique number, and makes ids with it.
//
// # Guarantees
//
// The guarantees of package registry hold, and also these:
//   - All instances of one Catalog share one lease. They go within Config.TTL after their process has died.
//   - After a lost lease the instances register again, for as long as the outage lasts.
//   - A watch survives compactions without an error. It reports an outage within 10 s, and continues afterwards.
//   - If the store is replaced by an empty one or by a backup, watches read it again and instances register again. Of two
//     registrations of one id, the later one still wins.
//   - A watch repeats its list every 5 s while the store answers. So the age of a list shows an outage.
//   - Find sees the earlier writes of its own Catalog. It sees the writes of other processes as soon as a watch would.
//   - During an outage Find returns an error. With Config.MaxStale it also returns the last known instances, and their age.
//
// # Limits
//
// A name resolves through at most 8 aliases and delegations. A cluster has at most 4096 of them. Find keeps a copy of the
// service, and watches the store until the service was unused for a minute or two. It does so for up to 1024 names, and
// reads further names from the store each time.
//
// # A replaced store
//
// A Catalog needs no restart: it logs the event, reads again and registers again. The new store knows only the aliases,
// delegations and removals of its backup, so repeat the others. A [Worker] loses its lease at the next renewal, unless the
// backup has the lease. Until then two Workers can have one number, so keep clients away from the new store for the longest TTL.
//
// The first registration writes the key "identity" below Config.Prefix. A replaced store also gets keys below "origin/" there.
// A kv.Config.Validate must accept both. A store with the key "identity" is not empty, so it rejects a restore. Stop the
// catalogs and delete that key first. Do not delete it for another reason.
//
// In a replaced store, the earlier registration of an id can win if:
//   - kv.Config.Validate rejects the key "identity";
//   - the store has gone back to a copy of its directories;
//   - the later registration began in a second store, and then a backup of the first store was restored.
package catalog
