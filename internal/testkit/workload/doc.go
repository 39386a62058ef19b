// Package workload runs the calls of a benchmark. The packages below it hold the work that the benchmarks of one subject
// share with the module in benchmarks/. That module could not import an internal directory beside the subject.
//
// Keep each subject in a package of its own, and import no subject here. To test a package, go test compiles again each
// package that the test imports and that depends on the tested package.
package workload
