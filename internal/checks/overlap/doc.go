// Package overlap holds no code. Its tests check the packages that call users' code concurrently, in virtual time.
//
// A real callback takes a few hundred microseconds, such as the sync of an SSD or a query on the LAN. Most other tests and
// benchmarks use callbacks that return at once or block for long, and would miss a queue that collapses in between.
// To add a package, list it in subjects_test.go.
package overlap
