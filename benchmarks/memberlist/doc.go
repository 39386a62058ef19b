// Package memberlist measures membership and the Lamport clock beside hashicorp/memberlist and serf. It is a module of its
// own, because these peers need a version of hashicorp/go-metrics that hashicorp/raft 1.7 does not build with.
package memberlist
