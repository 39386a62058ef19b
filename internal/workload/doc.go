// Package workload holds the work that the benchmarks of a package share with the module in benchmarks/.
// Only benchmarks import it.
package workload
