// Package planted holds no code. Its tests plant bugs in the protocols, to show that the tests of each protocol find them.
//
// A bug is a file testdata/planted/NAME.txt in the package that it changes:
//
//	A node votes for a candidate whose log is older than its own.
//
//	test: ./consensus/raft TestElectionRestriction
//	file: election.go
//	- if upToDate && free {
//	+ if free {
//
// The first paragraph describes the bug. Each "test:" line names a package and a test or subtest that must fail with the bug.
// Each "file:" line begins a replacement. The text of its "-" lines must occur exactly once in the file, whatever its
// indentation. The "+" lines replace that text.
//
// A plain go test checks that each replacement still matches. With COTERIE_PLANTED=1 it also runs the named tests with
// each bug, by go test -overlay. No source file changes.
package planted
