// Package termination tells one node when a job that spreads over many nodes has finished.
//
// A job has finished when every node is idle and no work is in flight. Use this package for crawlers, graph
// algorithms and other jobs in which work causes more work. If one node hands out all work, count the responses instead.
//
//	constructor          control messages                      choose it if
//	NewDijkstraScholten  one for each piece of work            nodes can reach their neighbours only
//	NewHuang             one each time a node becomes idle     the end must be known at once
//	NewSafra             one for each member, in each round    there is much work and nodes are rarely idle
//
// A protocol that has its own messages and storage can use [Share] alone.
//
// # Guarantees
//
// The end is never announced early. It is always announced in the end, if all nodes stay up and call [Node.Resend].
// Links may lose, repeat and reorder messages. Each piece of work is delivered once.
//
// # Limits
//
// Each message also costs one acknowledgement. The members are fixed. A Node keeps its state in memory. After a crash,
// start the job again with a new [Config.Job], or keep the Node in a Core whose inputs are logged and replayed.
//
// # Papers
//
// Dijkstra and Scholten, "Termination detection for diffusing computations", 1980. Huang, "Detecting termination of
// distributed computations by external agents", 1989. Dijkstra, "Shmuel Safra's version of termination detection", EWD 998.
package termination
