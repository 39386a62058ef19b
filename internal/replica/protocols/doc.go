// Package protocols holds no code. Its tests check the duties of the replica runtime on each protocol that uses it.
// Beside the runtime's own tests they would make go test compile all these protocols a second time.
package protocols
