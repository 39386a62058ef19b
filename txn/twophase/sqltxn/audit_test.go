package sqltxn

import (
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
)

func TestReceiptsKeepTheNewestInBoundedMemory(t *testing.T) {
	var s receipts
	const total = 3 * maxReceipts
	largest := 0
	for i := range int64(total) {
		s.add(receipt{table: 1, epoch: i})
		largest = max(largest, cap(s.all))
	}
	require.Less(t, largest*int(unsafe.Sizeof(receipt{})), 11_000_000)
	due := s.due(header{identity: 1})
	require.Len(t, due, maxReceipts)
	require.Equal(t, int64(total-1), due[len(due)-1].epoch)
}

func TestReceiptIsDueUntilTheCleanupMayDeleteItsRow(t *testing.T) {
	id := randomID()
	r := newReceipt(id, 1, 10)
	require.Equal(t, string(id), r.rowID())
	require.True(t, r.mustExist(header{identity: 1, epoch: 0}))
	require.True(t, r.mustExist(header{identity: 1, epoch: 10 + keptEpochs - 1}))
	require.False(t, r.mustExist(header{identity: 1, epoch: 10 + keptEpochs}))
	require.False(t, r.mustExist(header{identity: 3, epoch: 10}))
}

func TestAuditNeedsATable(t *testing.T) {
	require.ErrorContains(t, Config{Dir: "journal", Audit: true}.validate(), "Config.Audit needs Table")
}
