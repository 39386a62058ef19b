// Package sealed encrypts any journal and any snapshots with AES-256-GCM.
//
// Use it if disks or backups may reach other hands, and the volume is not encrypted. Keep the keys elsewhere, as in Vault.
// [github.com/coterie-go/coterie/consensus/embed] needs only the [Keys]. For another node, wrap its files:
//
//	keys, err := sealed.NewKeys(map[uint32][]byte{1: secret})
//	journal, err := sealed.NewJournal(log, sealed.Config{Keys: keys, Owner: "a"})
//	snapshots, err := sealed.NewSnapshots(directory, sealed.Config{Keys: keys, Owner: "a"})
//	node, err := raft.Start(raft.Config{
//		ID: "a", Voters: voters, Journal: journal, Snapshots: snapshots, StateMachine: store,
//	})
//
// backup.New over sealed snapshots gives encrypted backups. On a read-only disk, wrap wal.InspectSnapshots.
// docs/groups.md has the steps to encrypt a cluster and to change a key.
//
// # Guarantees
//
//   - Changed data, data of another owner, plain data and a missing key give an [*Error]. No reader gets bytes that are not authentic.
//   - The same holds for swapped records, a record that is missing between others, and a cut or renamed snapshot.
//   - A failed read gives the error of the storage. That error matches neither [ErrDamaged] nor, in Read and Seek, io.EOF.
//     It can be io.ErrUnexpectedEOF, so do not take that error of io.ReadFull for the end of a snapshot.
//   - No nonce is used twice under one key, also after a crash or a return to an older disk. Each opening of a journal and each
//     snapshot derives a key of its own by HKDF-SHA-256, from 128 random bits.
//
// # Limits
//
//   - Names, sizes and the numbers of keys are visible.
//   - The loss of the oldest or the newest records goes unnoticed here, because Keep and a crash have the same effect. The same holds
//     for an older copy of a whole file.
//   - The journal below may keep released records for a while. Their key opens them, also after it has left KeysInUse.
//   - Do not resume one memory image of a virtual machine twice: both copies would use the same nonces.
//   - A record grows by 66 bytes. A snapshot grows by 54 bytes, and by 16 bytes for each 64 KiB.
package sealed
