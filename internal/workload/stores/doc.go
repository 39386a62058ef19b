// Package stores holds the workloads of consensus, locks, transactions and caches. Only benchmarks import it.
//
// It stands apart from package workload to keep builds short. To test a package, go test compiles all packages again that
// the test imports and that depend on the tested package.
package stores
