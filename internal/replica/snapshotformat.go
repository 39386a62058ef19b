package replica

import "github.com/coterie-go/coterie/internal/wire"

// SnapshotFormat is the newest format of the snapshots that package consensus writes.
const SnapshotFormat = 4

// CheckSnapshotFormat returns a *coterie.FormatError if the first byte of such a snapshot comes from a newer version.
func CheckSnapshotFormat(first byte) error {
	r := wire.NewReader([]byte{first})
	_, err := r.Format(SnapshotFormat, "consensus snapshot")
	return err
}
