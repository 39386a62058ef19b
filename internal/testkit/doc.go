// Package testkit holds the helpers that the tests of many packages share. These are golden files, pinned explorations, free
// addresses, a listener and a log in memory, the commands of the HTTP manual, and the failures of test kits.
// Larger helpers stand in the directories below it.
//
// It imports no package of the library. Otherwise go test would compile it again for the tests of each such package.
package testkit
