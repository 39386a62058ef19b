package part

// RemovedProblem is the problem of a node that knows of its removal, and the text of its warning.
const RemovedProblem = "this node was removed from its cluster; stop it, or add it again"

// DoubtTimeouts is for how many election timeouts a node has no leader before it suspects its removal. The members forget the
// address of a removed node, so from then on its handshakes name a return address.
const DoubtTimeouts = 10
