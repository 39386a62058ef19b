// Package trial has the parts that the fault trials of the examples share.
//
// Use it to try a copy of an example. A real service needs none of it.
package trial

import "github.com/coterie-go/coterie/internal/testport"

// FreeAddress returns an address of the loopback for a server that stops and starts again. No server listens there, and no
// outgoing connection takes its port meanwhile.
func FreeAddress() (string, error) { return testport.Find() }
