// Package released holds no code. Its tests open the data that each release of the library stored. With a checkout of the
// last release they also run its Examples and its HTTP manual, and upgrade running clusters node by node.
//
// Each release has a directory below testdata, named by its commit. The directory has one archive for each store, and never changes.
// The code of the release must write it: copy this package and internal/testkit into a checkout of the release, and run there
//
//	COTERIE_RELEASED_WRITE=COMMIT go test -count=1 -run TestWrite ./internal/checks/released
package released
