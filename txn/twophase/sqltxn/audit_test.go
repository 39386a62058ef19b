package sqltxn

import (
	"testing"
	"time"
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
	due := s.find(header{identity: 1}.mustHave)
	require.Len(t, due, maxReceipts)
	require.Equal(t, int64(total-1), due[len(due)-1].epoch)
}

func TestReceiptIsDueUntilTheCleanupMayDeleteItsRow(t *testing.T) {
	id := randomID()
	r := newReceipt(id, 1, 10)
	require.Equal(t, string(id), r.rowID())
	require.True(t, header{identity: 1, epoch: 0}.mustHave(r))
	require.True(t, header{identity: 1, epoch: 10 + keptEpochs - 1}.mustHave(r))
	require.False(t, header{identity: 1, epoch: 10 + keptEpochs}.mustHave(r))
	require.False(t, header{identity: 3, epoch: 10}.mustHave(r))
}

func TestOnlyALongGapCanMissRows(t *testing.T) {
	h := header{identity: 1, epoch: 100}
	for gap, want := range map[time.Duration][]int64{
		5 * time.Second:  nil,
		8 * time.Second:  nil,
		9 * time.Second:  {96},
		20 * time.Second: {94, 95, 96},
	} {
		var missed []int64
		for epoch := range int64(200) {
			if h.mayHaveMissed(gap)(receipt{table: 1, epoch: epoch}) {
				missed = append(missed, epoch)
			}
		}
		require.Equal(t, want, missed, "after %v", gap)
	}
}

func TestAuditNeedsATable(t *testing.T) {
	require.ErrorContains(t, Config{Dir: "journal", Audit: true}.validate(), "Config.Audit needs Table")
}
