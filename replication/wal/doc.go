// Package wal is a write-ahead log on disk for the state that a node must remember across a crash.
//
// Open the log, replay its records, and then append. Close it when you are done. Some error checks are omitted.
//
//	l, err := wal.Open(wal.Config{Dir: dir, Owner: "node-1"})
//	err = l.Replay(func(record []byte) error {
//		fmt.Printf("remembered %q\n", record)
//		return nil
//	})
//	if err := l.Append([]byte("term 1"), []byte("vote for node-2")); err != nil {
//		log.Fatal(err) // the contents of the disk are unknown now, so do not retry
//	}
//
// [Log] is a coterie.Journal in a directory of segment files. Its streams let many journals share one file and one sync.
// [Snapshots] is a directory for state that is too big for a journal. [Inspect] reads a stopped log and changes nothing.
// [Log.Verify] finds damage while the log is open.
//
// Use it for protocols that run on transport/host or consensus, with one Log for each process and one stream for each
// protocol. Use it by itself wherever an append must be durable on return. Do not use it as a database. Records are
// found only by replaying a stream from its oldest record, and are dropped only from there.
//
// # Guarantees
//
//   - When Append has returned nil, its records survive a crash of the process or the machine, until Keep drops them.
//     If an append did not return, some of its first records may be there, and are then durable.
//   - Replay gives the records of one stream in the order of their appends. No record is changed, left out or given
//     twice. After a restart Replay may begin before the record that Keep asked for.
//   - Appends made at the same time, through any streams, share one write and one sync (group commit).
//   - If a crash tore the last batch, its end is cut off, and [Log.Recovery] reports it.
//   - If durable bytes have changed, or a needed segment is gone, Open and Replay return a [*CorruptionError], and nothing is dropped.
//   - After a failed write or sync no further record is acknowledged ([ErrPoisoned]).
//   - Open takes a lock, and rejects the log of another node ([*OwnerError]).
//   - If the directory of an open log is renamed, removed or replaced, the log leaves the files at that path alone. Appends go to
//     the open segment, and Close succeeds. The log fails with [ErrPoisoned] when it must start or remove a segment.
//
// Marks distinguish a torn batch from corruption. Each batch begins with a mark that all records before it were
// durable. The start of a segment says the same of the segment before. The small file 0000000000000000.wal.tmp names the
// oldest and the newest segment, and the end of the records at the last Open or Close. Copy that file with the segments.
//
// A log that was not closed cannot detect two kinds of damage in its newest segment. Both pass for a torn batch, or for the end:
//
//   - damage to the last batch;
//   - the loss of the last blocks, with all the batches and marks in them, back to the last Open.
//
// If the small file is missing, Open checks neither end, and makes the file again.
// If you accept the loss of a log's oldest segments or last records, remove the file yourself: Open then takes the remaining records.
// Never do that for a member of a group.
//
// Open writes the last batch again before it shows it, because the system may wrongly take the batch for written
// (Rebello et al.).
//
// # Fault model
//
//   - The process and the machine crash at any moment. Any subset of the unsynced sectors, of 512 bytes or more, may be
//     on the disk, and any subset of the unsynced names in the directory.
//   - Writes fail or are short, and syncs fail.
//   - Bits rot.
//
// When a sector is written again with the same content, as happens to the first sector of a batch, it is assumed to
// keep that content in any case.
//
// The log does not defend against a disk that reports a sync without doing it, nor against a disk that returns wholly
// to an earlier state. Such a node has forgotten promises and must be replaced.
//
// # Systems
//
// Linux is tested. Use Windows for development only, because two guarantees do not hold there:
//
//   - A new segment or snapshot can disappear in a power failure right after the call that made it has returned,
//     because Windows has no sync of a directory. Records in that segment disappear with it.
//   - Snapshots cannot replace or remove a snapshot while a reader has it open.
//
// # Space
//
// Segments are removed oldest first, when no stream needs them. No segment is rewritten.
//
// Large writes and removals delay the syncs of all files on a disk. On Linux, a snapshot therefore goes to the disk in steps while it
// is written, and a removed file is freed in steps. The space of a segment returns shortly after Keep, and before Close returns.
// With less than 1 GiB of free space, it returns before Keep does. A removed file stays whole while it has another link or a reader.
//
// A stream that keeps little and goes quiet would hold all later segments. To prevent this, the log copies the records
// of the streams in the oldest segment to the head, at most a quarter of a segment at a time. It does so once it is
// over twice as big as its streams need, and two segments more. A stream that keeps more than that quarter and never
// drops records holds everything behind it.
//
// Replaying a stream reads its records and the bytes near them, so that thousands of streams that share a log can be
// replayed one by one. For this the log remembers each place where a stream's records continue after more than 4 KiB of
// other records. Each place takes 24 bytes of memory.
//
// # Papers and similar packages
//
// Rebello et al., "Can Applications Recover from fsync Failures?", USENIX ATC 2020.
//
// Benchmarks compare it with github.com/tidwall/wal and github.com/hashicorp/raft-wal.
package wal
