package replica

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/coterie-go/coterie"
)

var sampleReceipt = receipt{database: 0x0102030405060708, index: 300, responses: response{299, 0xa1a2a3a4, []byte("ok")}.append(nil)}

func TestFormatOfAReceipt(t *testing.T) {
	b := sampleReceipt.encode()
	require.Equal(t, "01"+"0102030405060708"+"ac02"+"00"+"ab02"+"a1a2a3a4"+"026f6b", hex.EncodeToString(b))
	got, err := decodeReceipt(b)
	require.NoError(t, err)
	require.Equal(t, sampleReceipt, got)

	b[0]++
	_, err = decodeReceipt(b)
	require.ErrorAs(t, err, new(*coterie.FormatError))
}

func TestWrongReceiptsAreRejected(t *testing.T) {
	sample := sampleReceipt.encode()
	for want, second := range map[string][]byte{
		"receipt 2 of 2":         sample[:len(sample)-1],
		"must sort them":         sample,
		"from two nodes":         receipt{database: 1, index: 301}.encode(),
		"index 0":                receipt{database: 1}.encode(),
		"response for entry 299": receipt{database: 1, index: 298, responses: sampleReceipt.responses}.encode(),
	} {
		_, _, err := readReceipts([][]byte{sample, second})
		require.ErrorContains(t, err, want)
	}
}

func FuzzReceipt(f *testing.F) {
	f.Add(sampleReceipt.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		newest, stored, err := readReceipts([][]byte{b})
		if err != nil {
			return
		}
		for found := true; found; {
			_, found = stored.take(newest.index)
		}
		require.Empty(t, stored)
	})
}
