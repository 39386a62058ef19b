package jetstream

func StreamName(b *Broker, name string) string { return b.streamName(name, 0) }
