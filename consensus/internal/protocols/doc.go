// Package protocols holds no code. Its tests check the parts that Raft and Paxos share, on clusters of both protocols.
// The tests of forwarding also run on bare Cores, and the tests of exposure on all protocols with a Node.
// Beside the tests of package part they would make go test compile both protocols a second time.
package protocols
