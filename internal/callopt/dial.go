package callopt

// DialKey is the context key of an rpc.ClientConfig.DialAddr for consensus.Dial. Tests connect by it in virtual time.
type DialKey struct{}
