package replica

// Copied is an event: the Core has its own copy of each command that it has got by Propose before this Ready. The driver may then
// overwrite their buffer. A Core that keeps the commands as they came never emits it.
type Copied struct{}
