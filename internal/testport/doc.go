// Package testport is empty, and must stay. The tests of adapter modules up to release 3 import it, and a user's "go mod tidy"
// fails without it. The test helpers are below internal/testkit.
package testport
