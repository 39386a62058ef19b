package dump

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/coterie-go/coterie/internal/testkit/testsize"
	"github.com/coterie-go/coterie/internal/wire"
)

// An item of this test has three bytes: its kind, its key and the number of its dump.
func TestMergeAgreesWithAReplayIntoAnArray(t *testing.T) {
	testsize.Checks(t, 100, 10000)
	rapid.Check(t, func(t *rapid.T) {
		var dumps []io.Reader
		var values [6][]byte
		var others []byte
		for n := range rapid.Uint64Range(2, 5).Draw(t, "dumps") {
			var items []byte
			others = nil
			for key := range values {
				for _, is := range rapid.SampledFrom([][]Item{{}, {Value}, {Deletion}, {Deletion, Value}, {Other}}).Draw(t, "items") {
					item := []byte{byte(is), byte(key), byte(n)}
					switch items = append(items, item...); is {
					case Value:
						values[key] = item
					case Deletion:
						values[key] = nil
					case Other:
						others = append(others, item...)
					}
				}
			}
			var b bytes.Buffer
			require.NoError(t, Write(&b, Header{"test", n, n + 1}, func(w io.Writer) error {
				for frame := range slices.Chunk(items, 3*rapid.IntRange(1, 6).Draw(t, "items in a frame")) {
					w.Write(frame)
				}
				return nil
			}))
			dumps = append(dumps, &b)
		}
		merged := Merge(NewChain(dumps), "test", func(frame *wire.Reader) ([]byte, Item) {
			item := frame.Fixed(3)
			return item[1:2], Item(item[0])
		})
		var got [3][]byte
		h, err := Read(merged, "test", func(_ Header, frame *wire.Reader) {
			for item := range slices.Chunk(frame.Rest(), 3) {
				got[item[0]] = append(got[item[0]], item...)
			}
		})
		require.NoError(t, err)
		require.Equal(t, Header{"test", 0, uint64(len(dumps))}, h)
		require.Equal(t, [3][]byte{Value: slices.Concat(values[:]...), Other: others}, got)
	})
}

func TestUploadAgreesWithAString(t *testing.T) {
	const limit = 6
	testsize.Checks(t, 50, 10000)
	rapid.Check(t, func(t *rapid.T) {
		var u Upload
		var owner uint64
		var model string
		text := func(r io.Reader) string { b, _ := io.ReadAll(r); return string(b) }
		t.Repeat(map[string]func(*rapid.T){
			"add": func(t *rapid.T) {
				id, data := rapid.Uint64Range(1, 2).Draw(t, "id"), rapid.SampledFrom([]string{"abc", "d", ""}).Draw(t, "data")
				offset := rapid.SampledFrom([]int{len(model), len(model), 0, 3}).Draw(t, "offset")
				if offset == 0 {
					owner, model = id, ""
				}
				switch whole, err := u.Add(Chunk{ID: id, Offset: uint64(offset), Data: []byte(data)}, limit); {
				case id != owner || offset != len(model):
					require.ErrorContains(t, err, "interrupted")
				case len(model+data) > limit:
					require.ErrorContains(t, err, "over the limit")
					model = ""
				case data == "":
					require.NoError(t, err)
					require.Equal(t, model, text(whole))
					model = ""
				default:
					require.NoError(t, err)
					require.Nil(t, whole)
					model += data
				}
			},
			"restore a snapshot": func(t *rapid.T) {
				encoding, size := u.Encoding()
				r := wire.NewStream([]byte(text(encoding)), nil)
				require.Equal(t, size, r.Len())
				u = ReadUpload(&r)
				require.NoError(t, r.Done())
			},
			"": func(t *rapid.T) {
				require.Equal(t, model, text(u.Content()))
				require.Equal(t, model == "", u.Idle())
			},
		})
	})
}
