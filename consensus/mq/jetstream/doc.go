// Package jetstream is an [mq.Broker] on NATS JetStream 2.12 or newer.
//
// Use it when the messages outgrow the memory of an mq.Store. Stay with the Store if you need a feature from the list below.
// Each queue and each partition is a stream on disk. One more stream holds the declarations, and another the failures of
// messages and the names of deleted queues.
// The name of the latter is PREFIX_histories. The permissions of the NATS user must include STREAM.MSG.DELETE and STREAM.PURGE.
//
// The Broker routes and filters in the client, so all publishers must use this package.
//
// # Guarantees
//
// These guarantees hold on one server and on a cluster:
//   - A queue delivers each message at least once, unless it is AtMostOnce.
//   - A Commit is as durable as the server makes it. By default the server syncs every two minutes; set its sync_interval to
//     "always" to match a Store.
//   - When an acknowledgement returns, the ID and the space of its message are free.
//   - Failures, releases and timeouts of a message are counted separately.
//   - Declare deletes no message of a queue. A new TTL holds only for new messages, and a lower limit only rejects messages.
//   - A response to a delivery of a deleted queue touches no message of a new queue.
//   - If an operator deletes the consumer of a queue, Take creates it again. Tokens go on rising, unless the server's clock is
//     then behind the creation of the previous consumer. Attempts and failures count from the start.
//   - Tokens also go on rising if a queue is declared within 30 days of its Delete, unless it was AtMostOnce with a Lifetime.
//   - Each message that a queue has accepted can become a dead letter, however long its error is.
//   - Read sees every record whose Commit returned before the call.
//   - Each request ends within Config.Timeout. An outage is coterie.ErrNoQuorum or coterie.ErrUnknownOutcome, and a full server
//     is coterie.ErrOverloaded. So mq.Work outlasts both.
//
// If an operator deletes a stream, Declare creates it again. Without the stream of declarations, declare each queue and log
// again; their messages are still there. A log that has lost its stream goes on at a far higher position, so its readers get
// mq.TruncatedError, unless it is compacted. Do not reset a consumer, because its tokens would fall.
// Do not set deny_delete on a queue.
//
// A foreign message comes from a plain NATS client. It gets its subject as Topic, and its headers as Attributes. Read returns it
// as a record. Take moves it to the dead-letter queue. Without a dead-letter queue it stays, and Take passes over it.
// Take also passes over a message of a newer format. Config.Log gets a warning in each case.
//
// # Unsupported features
//
// These features return errors.ErrUnsupported and change nothing:
//   - A Batch with several changes, and therefore results of mq.Process. The exception is up to 1,000 messages for one queue or
//     partition, without ID and IfNewest.
//   - Group, Batch.Positions and Batch.Heartbeat, and therefore mq.Consume.
//   - Producer and Message.Producer, and therefore mq.Relay.
//   - Queue.InOrder, and a Queue.MaxTimeouts other than the default and Unlimited.
//   - Message.Priority. Message.Delay and Message.IfNewest if a queue takes the message.
//   - Log.Compact together with retention, and a Log.MaxAge below 100 ms.
//   - A record over Log.MaxBytes, and a new Log.MaxBytes below the size of a partition's newest record.
//   - A message whose fields take over 63 KiB after URL escaping. Up to 16 KiB of attributes always fit.
//   - A dead letter for a full dead-letter queue. The message stays in its queue, and the error is also coterie.ErrOverloaded.
//
// # Differences from a Store
//
//   - A message for several queues or logs is published to each in turn. A queue that is full beforehand rejects it for all.
//     After any other failure of a later queue or log, the error is coterie.ErrUnknownOutcome.
//   - Only the Broker value that took a delivery can settle it. Its own clock rejects a late acknowledgement, so an
//     acknowledgement that is delayed in the network can still pass.
//   - A shorter AckWait also holds for the deliveries in flight. A change of AckWait moves the end of each running backoff.
//   - A message that has reached MaxTimeouts becomes a dead letter in the next Take of its queue.
//   - A dead letter is published and then acknowledged. If a crash between the two steps delays the message by over two minutes,
//     the dead letter is doubled.
//   - A full server stores neither dead letters nor histories. A message that should die comes again until there is space.
//     A Release counts as a failure, and a last delivery does not run alone.
//   - For a moment after Delete, a cluster can accept another Broker's response to a delivery of the deleted queue.
//   - After Delete, a log of the same name begins at position 1 again. So its readers must start from 0.
//   - A TTL also removes a message in flight. An expired message keeps its ID and its space for up to a second. If its TTL
//     is longer than Queue.TTL, it keeps them until a Take meets it.
//   - MaxBytes counts a message with its escaped fields and about 170 more bytes.
//   - Inspect counts backoff and released messages as InFlight. It leaves Acknowledged, Dead and Expired at 0.
//   - The clock of each client ends a Lifetime. The stream stays until the next Declare or Delete.
//   - Declare and Delete take several steps. Concurrent calls for one name are safe only if they declare the same settings. Do
//     not declare a queue again just when its Lifetime ends, because another Declare or Delete may be removing its stream.
//   - Repeat a Declare that was interrupted. If it has changed a queue just when the first Message.TTL over Queue.TTL came, a
//     restart of the server would end that message at Queue.TTL. The next such message also repairs the queue.
//
// # Limits and costs
//
// All declarations must fit into one NATS message, which holds about 2,500 of them by default. A message must fit into the
// server's max_payload, with 1 KB to spare if it can become a dead letter. The default of 1 MiB suffices for every message.
//
// Each publish, Take and Read first checks the declarations in one round trip. An acknowledgement takes two round trips, and
// three on a cluster. A Take or Read returns at most 100 messages, whatever their size. It notices the end of its context within
// half a second, and a silent server adds Config.Timeout.
//
// The server enforces the limits of a new queue. The publishers enforce a limit that a later Declare has added or lowered. Such a
// publish takes one more round trip, and concurrent publishers take turns. Each repeated delivery adds two round trips.
// A Message.TTL over Queue.TTL adds one round trip. The first such message costs a Declare, and needs its permissions.
package jetstream
