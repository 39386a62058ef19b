package replica

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/coterie-go/coterie/internal/wire"
)

// A durable state machine is ahead of the protocol after a restart. The protocol rebuilds its own state, such as its
// sessions, from the log. For that it needs the responses that the machine gave, and the machine cannot give them again. So
// the machine stores them with each batch, in a receipt:
//
//	format byte | id of the database (8 bytes) | index | restoring (bool) | answers
//
// Each response is: index of its entry | checksum of the question (4 bytes) | result.
const receiptFormat = 1

// receipt is the record of one batch.
type receipt struct {
	database  uint64
	index     uint64 // the batch ends with this entry
	restoring bool   // the state is being replaced by the state at the index, and is unusable until the next receipt
	responses []byte
}

func (r receipt) encode() []byte {
	b := append(make([]byte, 0, 20+len(r.responses)), receiptFormat)
	b = wire.AppendUvarint(wire.AppendUint64(b, r.database), r.index)
	return append(wire.AppendBool(b, r.restoring), r.responses...)
}

// decodeReceipt rejects a damaged receipt, and a newer format.
// By a misread index, the replay would skip entries that the database lacks, or apply entries twice.
// A misread response would give a retry a wrong result.
func decodeReceipt(b []byte) (receipt, error) {
	in := wire.NewReader(b)
	_, newer := in.Format(receiptFormat, "receipt")
	r := receipt{database: in.Uint64(), index: in.Uvarint(), restoring: in.Bool(), responses: in.Rest()}
	if r.index == 0 {
		in.Fail("index 0")
	}
	responses := wire.NewReader(r.responses)
	for responses.Len() > 0 {
		if a := readResponse(&responses); a.index > r.index {
			responses.Fail("response for entry %d in the batch through %d", a.index, r.index)
		}
	}
	return r, cmp.Or(newer, in.Done(), responses.Done())
}

// response is a result that the state machine gave at an entry.
type response struct {
	index    uint64
	question uint32
	result   []byte
}

func (a response) append(b []byte) []byte {
	return wire.AppendBytes(wire.AppendUint32(wire.AppendUvarint(b, a.index), a.question), a.result)
}

func readResponse(r *wire.Reader) response { return response{r.Uvarint(), r.Uint32(), r.Bytes()} }

// responses are the responses in the stored receipts, oldest first. Each element holds the rest of one receipt.
type responses [][]byte

// take removes and returns the next response for the entry with an index, if there is one. It drops the responses for earlier entries.
func (list *responses) take(index uint64) (response, bool) {
	for ; len(*list) > 0; *list = (*list)[1:] {
		for r := wire.NewReader((*list)[0]); r.Len() > 0; {
			a := readResponse(&r)
			// The response belongs to a later entry. If it were consumed now, the replay would reject a healthy database at that entry.
			if a.index > index {
				return response{}, false
			}
			consumed := len((*list)[0]) - r.Len()
			(*list)[0] = (*list)[0][consumed:]
			// The response of an earlier entry would give a session the result of another command.
			if a.index == index {
				return a, true
			}
		}
	}
	return response{}, false
}

// readReceipts returns the newest receipt, and the responses of all receipts.
func readReceipts(stored [][]byte) (newest receipt, all responses, err error) {
	for i, b := range stored {
		r, err := decodeReceipt(b)
		switch {
		// If the newest receipt were skipped, the replay would apply its batch twice.
		case err != nil:
			return r, nil, fmt.Errorf("receipt %d of %d: %w", i+1, len(stored), err)
		// The last receipt gives the position. If an older receipt came last, the replay would apply the later batches twice.
		case r.index <= newest.index:
			return r, nil, fmt.Errorf("the receipt with index %d follows index %d; Receipts must sort them by index", r.index, newest.index)
		// Only the newest id is compared with the directory. A database that two nodes have written would pass; see foreignDatabase.
		case i > 0 && r.database != newest.database:
			return r, nil, errors.New("the receipts are from two nodes")
		}
		newest = r
		all = append(all, r.responses)
	}
	return newest, all, nil
}
